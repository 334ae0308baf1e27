"""The places of a backup in the database: their protection, late reports, and the backups of deleted VMs."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import InUse, NotFound
from girginosvm.daemon.api.name_resolver import NameResolver
from girginosvm.features.backup.copies.commands import CopyBackups
from girginosvm.features.backup.copies.records import find_copy, later_backups, next_backup
from girginosvm.features.backup.copies.reports import BeginBackupCopy, CopiedBackup, ReportBackupCopy
from girginosvm.features.backup.copies.target_report import ReportCopyTarget
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup, RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.losses import ReportLostBackups
from girginosvm.features.registry import REGISTRY
from tests.support.feature_engine import NODE, Engine
from tests.support.policy_cluster import HOUR_MS, PolicyCluster


class Cluster(PolicyCluster):
    def __init__(self, engine: Engine) -> None:
        engine.furnish()
        super().__init__(engine)
        self.second = self.add_destination("cloud")

    def back_up(self, vm: str) -> str:
        self.wait(HOUR_MS)
        self.engine.run(RunVmBackup(vm=vm, destination=self.destination))
        return self.finish(vm)

    def request_copy(self) -> dict[str, str]:
        started = self.engine.run(CopyBackups(destination=self.destination, to=self.second))
        return {"copy": started["operation"], "node": NODE}

    def copies(self, column: str) -> list:
        return self.column(f"SELECT {column} FROM vm_backup WHERE destination = ? ORDER BY taken_at_ms", self.second)


@pytest.fixture
def cluster(engine: Engine) -> Cluster:
    return Cluster(engine)


def test_protection_names_the_places_that_it_leaves_out_or_covers_all(cluster: Cluster) -> None:
    backup, run = cluster.back_up(cluster.create_vm("web")), cluster.engine.run
    run(ReportBackupCopy(**cluster.request_copy(), backup=backup, snapshot="1" * 64))
    assert (run(ProtectVmBackup(backup=backup))["differs_at"], cluster.copies("protected")) == ("cloud", [0])
    assert run(ProtectVmBackup(backup=backup, all_places=True)) == {"backup": backup, "protected": True}
    assert (run(ProtectVmBackup(backup=backup, off=True))["differs_at"], cluster.copies("protected")) == ("cloud", [1])
    run(ProtectVmBackup(backup=backup, off=True, all_places=True))
    assert cluster.column("SELECT protected FROM vm_backup") == [0, 0]


def test_late_report_of_a_missing_copy_does_not_mark_the_new_one(cluster: Cluster) -> None:
    backup, run, ids = cluster.back_up(cluster.create_vm("web")), cluster.engine.run, cluster.request_copy()
    run(ReportBackupCopy(**ids, backup=backup, snapshot="1" * 64))
    run(missing := ReportCopyTarget(**ids, missing=tuple(cluster.copies("id")), sequence=1))
    assert cluster.copies("damage <> ''") == [1]
    run(BeginBackupCopy(**ids, backup=backup, sequence=2))
    run(ReportBackupCopy(**ids, backup=backup, snapshot="2" * 64))
    run(missing)
    assert cluster.copies("damage") == [""]


def test_copy_that_sends_nothing_does_not_end_damage_that_a_reader_has_met(cluster: Cluster) -> None:
    backup, run, ids = cluster.back_up(cluster.create_vm("web")), cluster.engine.run, cluster.request_copy()
    run(ReportBackupCopy(**ids, backup=backup, snapshot="1" * 64))
    run(ReportLostBackups(destination=cluster.second, node=NODE, incomplete=tuple(cluster.copies("id"))))
    for sent_bytes, is_damaged in ((0, 1), (4096, 0)):
        run(ReportBackupCopy(**ids, backup=backup, snapshot="1" * 64, sent_bytes=sent_bytes))
        assert cluster.copies("damage <> ''") == [is_damaged]


def test_one_worker_gets_the_backups_of_one_repository_which_are_held_until_its_report(cluster: Cluster) -> None:
    vms = cluster.create_vm("web"), cluster.create_vm("db")
    for vm in vms * 3:
        cluster.back_up(vm)
    run, reader, ids = cluster.engine.run, cluster.engine.reader, cluster.request_copy()
    first = next_backup(reader, copy := find_copy(reader, ids["copy"]), None)
    second, third = later_backups(reader, copy, first, first.repository)
    run(BeginBackupCopy(**ids, backup=first.id, later=(second.id, third.id)))
    with pytest.raises(InUse):
        run(RemoveVmBackup(backup=third.id))
    run(ReportBackupCopy(**ids, backup=first.id, snapshot="1", later=(CopiedBackup(second.id, "2", 0),)))
    assert (cluster.copies("snapshot"), next_backup(reader, copy, None)) == (["1", "2"], third)
    assert (cluster.column("SELECT * FROM backup_use"), cluster.value("SELECT copied FROM backup_copy")) == ([], 2)


def test_deleted_vm_is_found_by_its_id_and_by_a_name_that_only_it_had(cluster: Cluster) -> None:
    def resolve(text: str) -> str:
        request = CopyBackups(destination="nas", to="cloud", vm=text)
        return NameResolver(REGISTRY).resolve(request, cluster.engine.reader).vm

    cluster.back_up(first := cluster.create_vm("web"))
    cluster.delete_vm(first)
    assert [resolve("web"), resolve("default/web"), resolve(first)] == [first] * 3
    cluster.back_up(second := cluster.create_vm("web"))
    assert [resolve("web"), resolve(first)] == [second, first]
    cluster.delete_vm(second)
    with pytest.raises(NotFound, match=", ".join(sorted((first, second)))):
        resolve("web")
