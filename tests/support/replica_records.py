"""Gives an engine three members, and VMs with replicated disks, by the reports that their nodes would send."""

from __future__ import annotations

from typing import Any

from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.policy_commands import ArmHa
from girginosvm.features.replication.protection.commands import ReportProtected
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.replication.replica.service import other_node
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, THIRD, add_member
from tests.support.node_records import add_pool, create_vm


def create_members(engine: Engine) -> None:
    """Create a cluster with the members first, second and third, besides the engine's own node."""
    engine.furnish()
    for member, name in ((FIRST, "first"), (SECOND, "second"), (THIRD, "third")):
        add_member(engine, member, name)
        add_pool(engine, member)


def report_vm(engine: Engine, vm: str, state: str = "running", **fields: Any) -> None:
    """Let the VM's node report that it has reached the present generation."""
    row = get_vm(engine.reader, vm)
    engine.run(ReportVm(vm=vm, node=row.node, state=state, observed_generation=row.generation, **fields), node=row.node)


def report_copy(engine: Engine, vm: str, node: str, **fields: Any) -> None:
    """Let a node report its copy, by default as connected and up to date."""
    state = {"is_primary": get_vm(engine.reader, vm).node == node, "disk": "up-to-date", "connection": "connected"}
    state |= fields
    state.setdefault("peer_disk", "up-to-date" if state["connection"] == "connected" else "unknown")
    state.setdefault("peer", other_node(engine.reader, vm, node))
    engine.run(ReportReplica(vm=vm, node=node, **state), node=node)


def run_vm(engine: Engine, name: str, *, node: str = FIRST, **fields: Any) -> str:
    """Return the ID of a new VM that runs."""
    vm = str(create_vm(engine, name, node=node, **fields)["vm"])
    report_vm(engine, vm)
    return vm


def replicate(engine: Engine, vm: str, standby: str = SECOND) -> None:
    """Give a running VM two equal copies."""
    row = get_vm(engine.reader, vm)
    engine.run(CreateReplicas(vm=vm, target=standby, secret="sealed:1:x"))
    engine.run(CompleteMigration(vm=vm, node=row.node, generation=row.generation), node=row.node)
    report_vm(engine, vm)
    engine.run(ReportLeftover(vm=vm, node=row.node, generation=row.generation), node=row.node)
    for node in (row.node, standby):
        report_copy(engine, vm, node)


def protect(engine: Engine, vm: str, standby: str = SECOND) -> None:
    """Replicate a running VM, switch failover on, and let its node report it as protected."""
    replicate(engine, vm, standby)
    engine.run(ArmHa())
    node, epoch = (
        get_vm(engine.reader, vm).node,
        engine.reader.value("SELECT epoch FROM replica_set WHERE vm = ?", (vm,)),
    )
    engine.run(ReportProtected(vm=vm, node=node, epoch=epoch), node=node)
