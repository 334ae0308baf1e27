"""What a node keeps that the cluster has removed, and what the cluster takes over when it joins again."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.log_entries import NodeRemoved
from girginosvm.core.logger import Logger
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.commands import ImportDisk
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm
from girginosvm.state import sqlite
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, THIRD, VM_ID, add_member, import_vm


@pytest.fixture
def cluster(engine: Engine) -> Engine:
    """A cluster with two members."""
    engine.furnish()
    add_member(engine, FIRST, "m1")
    add_member(engine, SECOND, "m2")
    return engine


@pytest.fixture
def replica(tmp_path: Path) -> Iterator[SqliteStateMachine]:
    """The state machine of the second member."""
    machine = SqliteStateMachine(tmp_path / "m2.db", REGISTRY, Logger(), incarnation="test", node=SECOND)
    yield machine
    machine.close()


def vm_ids(path: Path) -> list[str]:
    reader = sqlite.open_reader(path)
    try:
        return [row["id"] for row in sqlite.fetch_all(reader, "SELECT id FROM vm ORDER BY id")]
    finally:
        reader.close()


def test_removed_node_stops_before_it_deletes_its_vm(
    cluster: Engine, replica: SqliteStateMachine, tmp_path: Path
) -> None:
    cluster.run(import_vm(SECOND), node=SECOND)
    cluster.run(RemoveMember(member=SECOND, lost=True), node=FIRST)
    assert vm_ids(cluster.path) == []
    *entries, removal = cluster.log
    for entry in entries:
        replica.apply(entry)
    for _ in range(2):  # also after a restart, which tries again
        with pytest.raises(NodeRemoved, match="removes this node"):
            replica.apply(removal)
    assert replica.applied_index() == removal.index - 1
    assert vm_ids(tmp_path / "m2.db") == [VM_ID]
    cluster.machine.snapshot(tmp_path / "snapshot.db")
    with pytest.raises(NodeRemoved):
        replica.install(tmp_path / "snapshot.db")
    assert vm_ids(tmp_path / "m2.db") == [VM_ID]


def test_removed_node_keeps_its_retained_disks(cluster: Engine, replica: SqliteStateMachine) -> None:
    disk = ImportDisk(
        node=SECOND, path="/srv/old.qcow2", pool="default", size_bytes=1, image="", vm_name="old", at_ms=1
    )
    cluster.run(disk, node=SECOND)
    cluster.run(RemoveMember(member=SECOND), node=FIRST)
    for entry in cluster.log[:-1]:
        replica.apply(entry)
    with pytest.raises(NodeRemoved):
        replica.apply(cluster.log[-1])


@pytest.mark.parametrize("proposer", [FIRST, SECOND])
def test_node_without_own_data_applies_its_removal(
    cluster: Engine, replica: SqliteStateMachine, proposer: str, tmp_path: Path
) -> None:
    cluster.run(RemoveMember(member=SECOND), node=proposer)
    for entry in cluster.log[:-1]:
        replica.apply(entry)
    cluster.machine.snapshot(tmp_path / "snapshot.db")
    replica.install(tmp_path / "snapshot.db")
    assert replica.applied_index() == cluster.log[-1].index


def test_vm_whose_deletion_was_cancelled_returns_with_its_node(cluster: Engine) -> None:
    vm = msgspec.structs.replace(import_vm(SECOND), created_at_ms=cluster.now_ms)
    cluster.run(vm, node=SECOND)
    cluster.run(ReportReachability(node=SECOND, away=True))
    cluster.run(DestroyVm(vm=VM_ID, force=True))
    cluster.run(StartVm(vm=VM_ID))
    cluster.run(RemoveMember(member=SECOND, lost=True), node=FIRST)
    add_member(cluster, THIRD, "m2")
    assert cluster.run(msgspec.structs.replace(vm, node=THIRD), node=THIRD) == {"vm": VM_ID}


def test_deleted_vm_does_not_return_with_its_node(cluster: Engine) -> None:
    """The node that was away does not know of the deletion."""
    vm = msgspec.structs.replace(import_vm(SECOND), created_at_ms=cluster.now_ms)
    cluster.run(vm, node=SECOND)
    cluster.run(DestroyVm(vm=VM_ID, force=True))
    cluster.run(RemoveMember(member=SECOND, lost=True), node=FIRST)
    add_member(cluster, THIRD, "m2")
    with pytest.raises(Conflict, match="was deleted") as refusal:
        cluster.run(msgspec.structs.replace(vm, node=THIRD), node=THIRD)
    assert refusal.value.code == "vm-deleted"
    # A VM that was adopted again since then has the same id.
    adopted = msgspec.structs.replace(vm, node=THIRD, created_at_ms=cluster.now_ms + 1)
    assert cluster.run(adopted, node=THIRD) == {"vm": VM_ID}
