"""Commands with which a VM's node records whether the standby node may take the VM over.

While a VM is *protected*, the standby node has every acknowledged write: the fence suspends all writes that it would
lack. Both nodes can then send an entry. With ``ReportUnprotected`` the VM's node continues alone, with
``DecideFailover`` the standby node takes over. The first one in the log makes the other one fail.
"""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import PreconditionFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection import service as protections
from girginosvm.state.tx import Tx

Vm = Annotated[str, field("ID of the VM.", max_length=64)]
Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


def _own_protection(tx: Tx, vm: str, node: str) -> protections.Protection:
    nodes.require_own_node(tx, node)
    row = protections.find_protection(tx, vm)
    if row is None or not tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", (vm, node)):
        raise PreconditionFailed(
            "generation-stale", phrase("VM {vm} is no longer on node {node}", vm=vm, node=nodes.node_name(tx, node))
        )
    return row


@action(
    "POST /v1/vms/{vm}/replicas/protected",
    permission="replica.report",
    summary="Report that the standby node has every write of a VM",
    audit="report that VM {vm} is protected",
    response=dict[str, bool],
    levels=(2,),
)
class ReportProtected(Command, frozen=True, kw_only=True):
    """Sent when both copies are equal, DRBD suspends writes without the other copy, and the interfaces need a lease."""

    vm: Vm
    node: Node
    epoch: Annotated[int, field("Epoch of the replicated disks before the node checked that.", ge=0)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        row = _own_protection(tx, self.vm, self.node)
        if row.epoch != self.epoch:  # the node may have written alone since
            return {"accepted": False}
        protections.begin_protection(tx, row)
        return {"accepted": True}


@action(
    "POST /v1/vms/{vm}/replicas/unprotected",
    permission="replica.report",
    summary="Report that a node may write to a VM's disks alone",
    audit="report that VM {vm} is not protected",
    response=dict[str, str],
    levels=(2,),
)
class ReportUnprotected(Command, frozen=True, kw_only=True):
    """The node waits for this entry before it becomes the primary, and before it writes without the other copy."""

    vm: Vm
    node: Node
    connected: Annotated[bool, field("The copies are connected.")]

    def apply(self, tx: Tx) -> dict[str, str]:
        _own_protection(tx, self.vm, self.node)
        protections.end_protection(tx, self.vm)
        if (
            not self.connected
        ):  # `vm recover --from-replica` has to know it, also if the node fails before its next report
            fences.record_lone_writes(tx, self.vm)
        return {"vm": self.vm}
