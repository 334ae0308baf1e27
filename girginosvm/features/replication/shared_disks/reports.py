"""Commands with which a node reports on its part in the protection of a VM on shared pools."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.commands import Node, Vm
from girginosvm.features.replication.replica import without_copies
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vms/{vm}/ha/part",
    permission="replica.report",
    summary="Report whether a node can use the shared pools of a prepared VM",
    audit="report the part of node {node} in the protection of VM {vm}",
    response=dict[str, bool],
    levels=(4,),
)
class ReportSharedPart(Command, frozen=True, kw_only=True):
    """Sent by the VM's node and its standby node until the database agrees, and by a former one when it has left."""

    vm: Vm
    node: Node
    epoch: Annotated[int, field("Epoch of the protection before the node looked.", ge=0)]
    may_write: Annotated[bool, field("It has the VM, and the former node is fenced.")] = False
    is_open: Annotated[bool, field("It has opened the interfaces after a takeover.")] = False
    has_left: Annotated[bool, field("It has no lease, no guest, and no granted lease that another node waits for.")] = (
        False
    )
    problem_code: Annotated[str, field("Error code, if it cannot use a pool.", max_length=64)] = ""
    problem: Annotated[str, field("Description of the problem.", max_length=1000)] = ""

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        row = protections.find_protection(tx, self.vm)
        if row is None or row.epoch != self.epoch or not protections.is_without_copies(tx, self.vm):
            return {"accepted": False}
        has_vm = tx.one("SELECT 1 FROM vm WHERE id = ? AND node = ?", (self.vm, self.node)) is not None
        if has_vm and (self.is_open or self.has_left):
            tx.execute("DELETE FROM shared_takeover WHERE vm = ?", (self.vm,))
        if self.has_left:
            without_copies.delete_node(tx, self.vm, self.node)
        elif self.node in protections.nodes_of(tx, self.vm):
            problem = {"problem_code": self.problem_code, "problem": self.problem}
            without_copies.store_report(tx, self.vm, self.node, may_write=has_vm and self.may_write, **problem)
        return {"accepted": True}
