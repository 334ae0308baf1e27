"""Recovers all VMs of a node that is down, as one batch."""

from __future__ import annotations

from girginosvm.core.action import Command, action
from girginosvm.core.texts.messages import event_text
from girginosvm.features.administration.batch.commands import BatchStarted
from girginosvm.features.administration.batch.restores import RecoveryOrder, start_batch
from girginosvm.features.backup.recovery.commands import Avoided, FailedNode, Live, Target
from girginosvm.features.backup.recovery.plan import no_vms, require_down, vms_to_recover
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.vm_restore.commands import TargetPool
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.tx import Tx


@action(
    "POST /v1/nodes/{node}/recover",
    cli="node recover",
    permission="restore.vms",
    summary="Bring all VMs of a host that is down back on other nodes",
    audit="recover the VMs of node {node}",
    response=BatchStarted,
    status=202,
    levels=(4,),
    destructive=True,
    preview_path="/v1/nodes/{node}/recover",
    examples=("girginosvm node recover node3 --dry-run", "girginosvm node recover node3"),
)
class RecoverNode(Command, frozen=True, kw_only=True):
    """MAKE SURE THAT THE FAILED HOST IS OFF. Otherwise its VMs and their addresses are on two hosts. Each VM is
    recovered as by `vm recover`: from its other copy, or else from its newest usable backup. A VM that has neither
    stays where it is, and the others continue. The node stays a member, and the command can be repeated."""

    node: FailedNode
    target: Target = ""
    pool: TargetPool = ""
    live: Live = True
    avoided: Avoided = ()

    def apply(self, tx: Tx) -> BatchStarted:
        require_down(tx, self.node)
        vms = vms_to_recover(tx, self.node)
        if not vms:
            raise no_vms(tx, self.node)
        text = event_text("node.recovery-asked", name=nodes.node_name(tx, self.node), count=len(vms))
        tx.event("node.recovery-asked", "node", self.node, text)
        request = RecoveryRequest(node=self.target, pool=self.pool, live=self.live, avoided=self.avoided)
        return start_batch(tx, self, vms, RecoveryOrder(failed_node=self.node, request=request))
