"""What the commands of replicated disks do differently below feature level 3."""

from __future__ import annotations

from typing import Protocol

from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.protection.service import end_protection
from girginosvm.features.replication.replica.service import free_port
from girginosvm.features.shared.vm_view import VmView
from girginosvm.state.tx import Tx


class _Report(Protocol):
    """The fields that version 1 of ``ReportReplica`` uses here."""

    vm: str
    node: str
    is_primary: bool
    disk: str
    connection: str
    problem_code: str
    problem: str


def track_writes(report: _Report, tx: Tx) -> None:
    """Only a primary is marked as detached, and the other copy counts as current whenever it is connected."""
    copy, is_connected = (report.vm, report.node), report.connection == "connected"
    if report.is_primary and report.disk == "missing":
        tx.execute("UPDATE replica SET detached = 1 WHERE vm = ? AND node = ?", copy)
    elif report.disk == "up-to-date" and (is_connected or report.is_primary):
        tx.execute("UPDATE replica SET detached = 0 WHERE vm = ? AND node = ? AND detached = 1", copy)
    if report.is_primary and tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", copy):
        tx.execute("UPDATE replica_set SET wrote_alone = ? WHERE vm = ?", (int(not is_connected), report.vm))


def track_new_copy(report: _Report, tx: Tx) -> None:
    """The operation that waits for a new copy also ends when the VM's own copy is reported as up to date."""
    if report.problem_code:
        operations.finish(tx, f"{report.vm} copy", 1, code=report.problem_code, problem=report.problem)
    elif report.disk == "up-to-date":
        operations.finish(tx, f"{report.vm} copy", 1)


def replace_standby(tx: Tx, vm: VmView, second: str, *, secret: str) -> None:
    """Only a VM without a second copy gets a new one, which has the secret of the one before."""
    port = free_port(tx, vm.node, second)
    end_protection(tx, vm.id)
    tx.execute("UPDATE replica_set SET port = ? WHERE vm = ?", (port, vm.id))
    number = 1 - tx.value("SELECT number FROM replica WHERE vm = ? ORDER BY node", (vm.id,))
    tx.insert("replica", vm=vm.id, node=second, number=number, removing=0, keeps=0, booked=1)
