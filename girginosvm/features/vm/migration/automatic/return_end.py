"""Ends the way back of each VM that cannot return to its former node, so that the VM is at home where it is."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.features.cluster.chore.runner import Chore, LookAgain
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared import activity
from girginosvm.features.vm.migration.evacuation import Node, VmId, due_returns
from girginosvm.features.vm.migration.planning.way_back import lasting_obstacle, record_staying
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

_LOOK_AGAIN_MS: Final = 5000


@action(
    "POST /v1/vms/{vm}/migration/stay",
    permission="vm.report",
    summary="Let a VM stay where it is, because it cannot return to its former node",
    audit="end the return of VM {vm} to node {node}",
    response=dict[str, bool],
    levels=(5,),
)
class EndReturn(Command, frozen=True, kw_only=True):
    """Cancels the planned return of a VM. Sent by the VM's former node."""

    vm: VmId
    node: Node
    why: Annotated[Message, field("Why the VM cannot return.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if activity.is_busy(tx, self.vm, activity.MIGRATION):
            return {"accepted": False}
        if not tx.execute("DELETE FROM vm_home WHERE vm = ? AND node = ?", (self.vm, self.node)):
            return {"accepted": False}
        record_staying(tx, get_vm(tx, self.vm), self.node, self.why)
        return {"accepted": True}


def _due_ends(reader: Reader, node: str, now_ms: int) -> Iterator[EndReturn | LookAgain]:
    rows = due_returns(reader, node)
    for row in rows:
        if why := lasting_obstacle(reader, row, node):
            yield EndReturn(vm=row.id, node=node, why=why)
    if rows:
        yield LookAgain(_LOOK_AGAIN_MS)


# It does not watch the VMs: each arrival would make it plan all remaining returns again.
END_RETURNS: Final = Chore("return_end", on="each node", tables=("node_cordon",), every_s=30, due=_due_ends)
