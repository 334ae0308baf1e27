"""Commands that let VMs return to the node that a failure has taken them away from."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.planned_move.failback_service import automatic_returns, displaced_vms
from girginosvm.features.vm.migration import evacuation
from girginosvm.features.vm.migration.planning.way_back import record_staying, require_rules_kept
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


class FailbackStarted(msgspec.Struct, frozen=True):
    """The names of the VMs that return to the node, and a sentence on how to follow that."""

    node: str
    vms: list[str]
    detail: str


@action(
    "POST /v1/nodes/{node}/failback",
    cli="ha failback",
    permission="ha.change",
    summary="Migrate VMs back to their original node after a failover",
    audit="let the former VMs of node {node} return",
    response=FailbackStarted,
    levels=(3,),
    examples=("girginosvm ha failback node1",),
)
class FailBack(Command, frozen=True, kw_only=True):
    """The VMs keep running, and move a few at a time, each when its copy on the node is up to date and the node can
    take it. `node maintenance status` shows those that are still away, and why. `ha status -f yaml` has the former node
    of each VM."""

    node: Annotated[NameOrId, field("The node that had failed.", resource="node")]

    def apply(self, tx: Tx) -> FailbackStarted:
        name, rows = nodes.get_node(tx, self.node).name, displaced_vms(tx, self.node)
        for row in rows:
            evacuation.return_later(tx, row.id, self.node)
        text = event_text("node.failback-asked", name=name, count=len(rows))
        tx.event("node.failback-asked", "node", self.node, text)
        if not rows:
            return FailbackStarted(name, [], f"no VM has failed over from node {name} and is still away")
        detail = f"they return when node {name} can take them; to follow it: girginosvm node evacuation {name}"
        return FailbackStarted(name, [row.name for row in rows], detail)


@action(
    "POST /v1/vms/{vm}/migration/failback",
    permission="ha.report",
    summary="Migrate a VM back to its former node, because it is set to return by itself",
    audit="let VM {vm} return to node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class FailBackAutomatically(Command, frozen=True, kw_only=True):
    """Sent by the former node when the VM has been protected for long enough."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    epoch: Annotated[int, field("Epoch of the replicated disks during all that time.", ge=0)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if automatic_returns(tx, self.node).get(self.vm) != self.epoch:
            return {"accepted": False}
        require_rules_kept(tx, self.vm, self.node)
        start_migration(tx, self.vm, target=self.node)
        return {"accepted": True}


@action(
    "POST /v1/vms/{vm}/migration/failback/end",
    permission="ha.report",
    summary="Forget the former node of a VM that cannot return to it",
    audit="end the return of VM {vm} to node {node}",
    response=dict[str, bool],
    levels=(5,),
)
class EndFailback(Command, frozen=True, kw_only=True):
    """Sent by the former node when the automatic return is due. The VM still returns after a later failover."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    epoch: Annotated[int, field("Epoch of the replicated disks when the node has decided.", ge=0)]
    why: Annotated[Message, field("Why the VM cannot return.")]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if automatic_returns(tx, self.node).get(self.vm) != self.epoch:
            return {"accepted": False}
        tx.execute("DELETE FROM former_node WHERE vm = ?", (self.vm,))
        record_staying(tx, get_vm(tx, self.vm), self.node, self.why)
        return {"accepted": True}
