"""Keeps the copies of replicated disks that hosts bring after a restore, until their VM is back.

Such a copy is a retained disk meanwhile. DRBD keeps running for it: the VM's host may not have joined yet, and would
suspend the guest's writes if it lost the connection.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.cluster_restore.notes import member_name
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import returning_copies
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.returning_copies import ReturningCopy
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

Node = Annotated[str, field("ID of the node.", max_length=64)]


def waiting_on(db: Database, node: str) -> list[ReturningCopy]:
    """Return the waiting copies of a node, in order of VM."""
    texts = db.column("SELECT copy FROM waiting_copy WHERE node = ? ORDER BY vm", (node,))
    return [msgspec.json.decode(text, type=ReturningCopy) for text in texts]


def store_waiting(tx: Tx, node: str, copy: ReturningCopy) -> None:
    """Let a copy wait for its VM."""
    text = msgspec.json.encode(copy).decode()
    tx.execute("INSERT OR REPLACE INTO waiting_copy VALUES (?, ?, ?, ?)", (copy.vm, node, copy.port, text))


def attach_waiting(tx: Tx, vm: str) -> None:
    """Give a VM that has returned its second copy back, if a node has one that fits."""
    row = find_vm(tx, vm)
    if row is None or row.deletion:
        return
    for node, text in tx.mapping("SELECT node, copy FROM waiting_copy WHERE vm = ? ORDER BY node", (vm,)).items():
        if returning_copies.attach(tx, node, msgspec.json.decode(text, type=ReturningCopy)):
            tx.execute("DELETE FROM waiting_copy WHERE vm = ? AND node = ?", (vm, node))
            text = event_text("vm.copy-returned", name=row.name, node=member_name(tx, node))
            tx.event("vm.copy-returned", "vm", vm, text)


@action(
    "POST /v1/cluster/restored/copies",
    permission="replica.report",
    summary="Report a copy of replicated disks that a node has from before the restore",
    audit="report a copy of replicated disks on node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class ReturnCopy(Command, frozen=True, kw_only=True):
    """Its volumes must be in the list of retained disks. It becomes the second copy of its VM if it fits."""

    node: Node
    copy: Annotated[ReturningCopy, field("The copy, as the node's earlier database has it.")]

    @property
    def name(self) -> str:
        """The log names the copy by its VM."""
        return self.copy.vm

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if not replicas.has_copy(tx, self.copy.vm, self.node):
            store_waiting(tx, self.node, self.copy)
            attach_waiting(tx, self.copy.vm)
        return {"attached": replicas.has_copy(tx, self.copy.vm, self.node)}


@action(
    "POST /v1/cluster/restored/copies/ended",
    permission="replica.report",
    summary="Report that a copy from before the restore no longer waits for its VM",
    audit="report that node {node} has given up its copy of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class ReportCopyEnded(Command, frozen=True, kw_only=True):
    """Sent when DRBD is down for a copy whose retained disks a user has deleted or forgotten."""

    node: Node
    vm: Annotated[str, field("ID of the VM.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        tx.execute("DELETE FROM waiting_copy WHERE vm = ? AND node = ?", (self.vm, self.node))
        return {"vm": self.vm}
