"""Commands that a node sends while its host shuts down, and after the next boot."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.planned_move.host_shutdown_moves import CORDON_HOLDER, is_shutting_down, leaving_vms
from girginosvm.features.vm.migration import evacuation
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.state.tx import Tx

Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


@action(
    "POST /v1/nodes/{node}/host-shutdown",
    permission="node.report",
    summary="Report that a host shuts down",
    audit="report that the host of node {node} shuts down",
    response=dict[str, str],
    levels=(3,),
)
class BeginHostShutdown(Command, frozen=True, kw_only=True):
    """The node gets no new VMs, and migrations to it are cancelled. It repeats this to learn that it has a quorum."""

    node: Node

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        name = nodes.get_node(tx, self.node).name
        if nodes.cordon(tx, self.node, CORDON_HOLDER):
            evacuation.cancel_arrivals(tx, self.node)
            tx.event("node.shutdown-begun", "node", self.node, event_text("node.shutdown-begun", name=name))
        return {"node": self.node}


@action(
    "POST /v1/vms/{vm}/migration/host-shutdown",
    permission="vm.report",
    summary="Move a VM to its standby node, because its host shuts down",
    audit="move VM {vm} away from node {node}, whose host shuts down",
    response=dict[str, bool],
    levels=(3,),
)
class MoveBeforeShutdown(Command, frozen=True, kw_only=True):
    """A running VM migrates, and one whose guest is off starts on its standby node. It returns after the boot."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Node

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        if not (is_shutting_down(tx, self.node) and leaving_vms(tx, self.node, self.vm)):
            return {"accepted": False}
        started = start_migration(tx, self.vm, uses_reserve=True)
        evacuation.return_later(tx, self.vm, self.node, target=started.node)
        return {"accepted": True}


@action(
    "POST /v1/nodes/{node}/host-shutdown/end",
    permission="node.report",
    summary="Report that a host is back after its shutdown",
    audit="report that the host of node {node} is back",
    response=dict[str, str],
    levels=(3,),
)
class EndHostShutdown(Command, frozen=True, kw_only=True):
    """Its VMs return, unless the node is also cordoned, drained or in maintenance."""

    node: Node

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        if nodes.uncordon(tx, self.node, CORDON_HOLDER):
            text = event_text("node.shutdown-ended", name=nodes.node_name(tx, self.node))
            tx.event("node.shutdown-ended", "node", self.node, text)
        return {"node": self.node}
