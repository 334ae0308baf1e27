"""A database in which a team is an operator of the project shop, and an executor in front of it."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

from girginosvm.core.access import Actor, Role
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.clock import SystemRandomSource
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.secrets import Keyring
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.customer.project_commands import CreateProject
from girginosvm.features.access.grant.commands import GrantAccess
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup, CompleteBackup, ReportVmBackup
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import ReportTask
from girginosvm.state.reader import ReaderPool
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE


class TeamCluster(CustomerCluster):
    """The team needs no offers."""

    def __init__(self, *, level: int = 5) -> None:
        super().__init__(level=level)
        if level > 4:
            self.run(SetSafeguard(safeguard="team-offers", enabled=False))
        settings = DestinationSettings(kind="local", path="/mnt/vms")
        self.destination = self.run(StoreDestination(name="nas", settings=settings))["destination"]
        self.add_vm("first", "default")
        for project in ("shop", "lab"):
            self.run(CreateProject(name=project))
        self.team = self.add_token("team", shop="operator")

    def add_token(self, name: str, **roles: Any) -> Actor:
        token = self.run(RecordToken(name=name, role="none", token_hash=digest(name)))["token"]
        for project, role in roles.items():
            self.run(GrantAccess(who=f"token:{name}", project=self.id("project", project), role=role))
        return Actor("token", token, name, Role.NONE, project_role=Role.OPERATOR)

    def complete_task(self, vm: str, **result: int | str) -> None:
        task = self.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)[0]["created_index"]
        self.run(ReportTask(vm=vm, node=NODE, task=task, result=result))

    def back_up(self, vm: str, **options: Any) -> str:
        backup = str(self.run(RunVmBackup(vm=vm, destination=self.destination), **options)["backup"])
        self.run(BeginVmBackup(vm=vm, node=NODE, backup=backup))
        result = CompleteBackup(
            id=backup,
            cluster="c",
            repository=f"c/vm/{vm}",
            key="k",
            snapshot=digest(backup),
            taken_at_ms=self.engine.now_ms,
            consistency="frozen",
            spec=load_spec(self.engine.reader, get_vm(self.engine.reader, vm)),
        )
        self.run(ReportVmBackup(vm=vm, node=NODE, backup=backup, result=result))
        return backup

    @contextlib.contextmanager
    def executor(self) -> Iterator[Executor]:
        """Its clock is that of the log."""

        async def propose(command: bytes) -> bytes:
            return self.engine.append(command)

        engine, source = self.engine, SystemRandomSource()
        clock: Any = SimpleNamespace(wall_ms=lambda: engine.now_ms, monotonic_ms=lambda: engine.ahead_ms)
        keyring = Keyring(bytes(32), random_source=source)
        with contextlib.closing(ReaderPool(engine.path, engine.machine.later_tables)) as readers:
            yield Executor(
                REGISTRY, readers, propose, keyring=keyring, hash_password=str, clock=clock, random_source=source
            )
