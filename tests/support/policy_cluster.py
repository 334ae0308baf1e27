"""A database with a destination, whose nodes carry backup policies out when a test tells them to."""

from __future__ import annotations

from typing import Any

from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.features.backup.center_backup.reports import ArchiveFacts, ReportCenterBackup
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.policy.commands import SetBackupPolicy
from girginosvm.features.backup.policy.plan import Step, active_policies, plan_steps
from girginosvm.features.backup.vm_backup import reports
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import NODE, START_MS, Engine

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
DAY_MS = 24 * HOUR_MS


class PolicyCluster:
    """Stands for the reconcilers of an engine that has the image "tiny"."""

    def __init__(self, engine: Engine, destination: str = "nas", *, shared: bool = False) -> None:
        self.engine = engine
        self.destination = self.add_destination(destination, shared=shared)

    def add_destination(self, name: str, *, shared: bool = False) -> str:
        """Add a directory. Unless it is ``shared``, it is on the own disk of each node."""
        settings = DestinationSettings(kind="local", path=f"/srv/{name}", shared=shared)
        self.engine.run(StoreDestination(name=name, settings=settings))
        return self.value("SELECT id FROM destination WHERE name = ?", name)

    def column(self, sql: str, *params: Any) -> list[Any]:
        return self.engine.reader.column(sql, params)

    def value(self, sql: str, *params: Any) -> Any:
        return self.engine.reader.value(sql, params)

    def create_vm(self, name: str, **options: Any) -> str:
        names = {"image": "tiny", "network": "default", "pool": "default"}
        ids = {table: self.value(f"SELECT id FROM {table} WHERE name = ?", value) for table, value in names.items()}
        vm = self.engine.run(CreateVm(name=name, node=NODE, memory_mb=64, **ids, **options))["vm"]
        self.engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
        return str(vm)

    def delete_vm(self, vm: str) -> None:
        self.engine.run(DestroyVm(vm=vm, force=True, purge=True))
        self.report_gone(vm)

    def report_gone(self, vm: str) -> None:
        generation = self.value("SELECT generation FROM vm WHERE id = ?", vm)
        self.engine.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=generation))

    def set(self, name: str = "nightly", **options: Any) -> Any:
        return self.engine.run(SetBackupPolicy(name=name, **({"destination": self.destination} | options)))

    @property
    def now_ms(self) -> int:
        return START_MS + len(self.engine.log) + self.engine.ahead_ms

    def wait(self, ms: int) -> None:
        self.engine.ahead_ms += ms

    def wait_for_window(self, name: str = "nightly") -> None:
        self.wait(self.value("SELECT next_ms FROM backup_policy WHERE name = ?", name) - self.now_ms + 10)

    def plan(self, node: str = NODE) -> list[Step]:
        reader = self.engine.reader
        return plan_steps(reader, active_policies(reader), node, self.now_ms)

    def send_steps(self) -> None:
        """Send steps until none is left. Each has to change something, and nothing when it is sent again."""
        while steps := self.plan():
            for step in steps:
                assert self.engine.run(step)["changed"], step
                assert type(step).__name__ == "OpenBackupWindow" or not self.engine.run(step)["changed"], step

    def requested(self) -> list[str]:
        """The names of the VMs whose backups are requested, in that order."""
        return self.column("SELECT name FROM backup_run r JOIN vm ON vm.id = r.vm ORDER BY r.created_index")

    def finish(self, vm: str, *, fails: bool = False) -> str:
        """Make the requested backup of a VM, and return its ID."""
        ids = {"vm": vm, "node": NODE, "backup": self.value("SELECT id FROM backup_run WHERE vm = ?", vm)}
        assert self.engine.run(reports.BeginVmBackup(**ids))["begun"]
        result = reports.CompleteBackup(
            id=ids["backup"],
            cluster="cluster",
            repository=f"cluster/vm/{vm}",
            key="key",
            snapshot="0" * 64,
            taken_at_ms=self.value("SELECT started_at_ms FROM backup_run WHERE vm = ?", vm),
            consistency="frozen",
            spec=load_spec(self.engine.reader, get_vm(self.engine.reader, vm)),
        )
        failure = reports.Failure("destination-full", "the destination is full") if fails else None
        self.engine.run(reports.ReportVmBackup(**ids, result=result, failure=failure))
        return str(ids["backup"])

    def work(self) -> None:
        """Let all work of the policies succeed."""
        self.send_steps()
        while self._finish_one():
            self.send_steps()

    def _finish_one(self) -> bool:
        if backup := self.value("SELECT id FROM vm_backup WHERE deleter <> '' ORDER BY id"):
            self.engine.run(reports.ReportVmBackupDeletion(backup=backup, node=NODE, is_deleted=True))
        elif vm := self.value("SELECT vm FROM backup_run ORDER BY created_index"):
            self.finish(vm)
        elif row := self.engine.reader.one("SELECT * FROM center_backup WHERE state <> 'ready' ORDER BY id"):
            facts = ArchiveFacts(
                name=row["name"], cluster="c", taken_at_ms=self.now_ms, size_bytes=1, release="1", key="k"
            )
            archive = facts if row["state"] == "running" else None
            self.engine.run(ReportCenterBackup(backup=row["id"], state=row["state"], archive=archive))
        else:
            return False
        return True

    def run_window(self, name: str = "nightly") -> None:
        self.wait_for_window(name)
        self.work()
