"""Commands with which the standby node gets its own copy of a snapshot of a replicated VM.

The VM's node asks for it while the guest is paused. The copy counts only if that node has seen it reported before it
let the guest continue. Without it the snapshot is still made, on the VM's node alone.
"""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.reports import Node, Vm
from girginosvm.features.vm.snapshot import volumes
from girginosvm.features.vm.vm import records, tasks
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx


class StandbyRequest(Record, frozen=True, kw_only=True):
    """Asks ``node`` for its copies of a snapshot. Each attempt has another ``created_index``."""

    vm: str
    created_index: int
    node: str
    snapshot: str
    state: str  # asked, taken or failed


def find_request(db: Database, vm: str) -> StandbyRequest | None:
    """Return the request for the snapshot that a VM is getting, or None."""
    return db.load_one(StandbyRequest, "SELECT * FROM snapshot_standby WHERE vm = ?", (vm,))


def end_request(tx: Tx, vm: records.Vm, *, is_taken: bool) -> list[str]:
    """End the request of a VM, and return the node whose copies count, if there is one. Others are deleted."""
    request = find_request(tx, vm.id)
    if request is None:
        return []
    tx.execute("DELETE FROM snapshot_standby WHERE vm = ?", (vm.id,))
    if is_taken and request.state == "taken":
        return [request.node]
    volumes.discard_copies(tx, vm, request.snapshot, request.node)
    return []


@action(
    "POST /v1/vms/{vm}/replicas/snapshot/request",
    permission="replica.report",
    summary="Ask the standby node for its copy of a snapshot",
    audit="ask for a snapshot of VM {vm} on its standby node",
    response=dict[str, str],
    levels=(3,),
)
class AskStandbyForSnapshot(Command, frozen=True, kw_only=True):
    """Sent by the VM's node while no guest writes and both copies are equal."""

    vm: Vm
    node: Node
    task: Annotated[int, field("Log index of the request for the snapshot.", ge=0)]
    snapshot: Annotated[str, field("ID of the snapshot.", pattern="^[0-9a-f-]{36}$", max_length=36)]

    def apply(self, tx: Tx) -> dict[str, str]:
        tasks.get_running_task(tx, self.vm, self.node, self.task)
        standby, earlier = replicas.other_node(tx, self.vm, self.node), find_request(tx, self.vm)
        if earlier is not None and earlier.node != standby:  # its copy was replaced since the last attempt
            tx.execute("UPDATE snapshot_standby SET state = 'failed' WHERE vm = ?", (self.vm,))
        elif standby:
            values = (self.vm, tx.index, standby, self.snapshot)
            tx.execute("INSERT OR REPLACE INTO snapshot_standby VALUES (?, ?, ?, ?, 'asked')", values)
        return {"vm": self.vm}


@action(
    "POST /v1/vms/{vm}/replicas/snapshot/report",
    permission="replica.report",
    summary="Report the standby node's copy of a snapshot",
    audit="report a snapshot of VM {vm} on node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class ReportStandbySnapshot(Command, frozen=True, kw_only=True):
    """A report on an earlier attempt, or on a snapshot that has ended, is ignored."""

    vm: Vm
    node: Node
    request: Annotated[int, field("Log index of the request to this node.", ge=0)]
    is_taken: Annotated[bool | None, field("The node has copied all disks; null at the beginning.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        state = "asked" if self.is_taken is None else "taken" if self.is_taken else "failed"
        changed = tx.execute(
            "UPDATE snapshot_standby SET state = ? WHERE (vm, node, created_index, state) = (?, ?, ?, 'asked')",
            (state, self.vm, self.node, self.request),
        )
        return {"accepted": bool(changed)}
