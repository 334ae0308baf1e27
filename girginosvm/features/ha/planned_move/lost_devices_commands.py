"""Commands with which a node reports a lost uplink, and gives a VM away that has lost its disk or uplink there."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text, message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.ha.failover.decision import Decision
from girginosvm.features.ha.failover.facts import load_facts, load_vm
from girginosvm.features.ha.failover.failover import count_failover, record_decision
from girginosvm.features.ha.planned_move import failback_service as failback
from girginosvm.features.ha.planned_move.losses import MAX_BRIDGES, losses, lost_uplinks
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.vm.migration.start import start_migration
from girginosvm.state.tx import Tx

Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


@action(
    "POST /v1/nodes/{node}/lost-uplinks",
    permission="node.report",
    summary="Report the bridges whose network cards have no link",
    audit="report the lost uplinks of node {node}",
    response=dict[str, int],
    levels=(3,),
)
class ReportLostUplinks(Command, frozen=True, kw_only=True):
    """Replaces the node's last report. It is repeated until the database has it."""

    node: Node
    bridges: Annotated[tuple[str, ...], field("Names of the bridges.", max_length=MAX_BRIDGES)]

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        name, before = nodes.get_node(tx, self.node).name, lost_uplinks(tx, self.node)
        for bridge in sorted(set(self.bridges) ^ set(before)):
            if bridge in before:
                tx.execute("DELETE FROM lost_uplink WHERE node = ? AND bridge = ?", (self.node, bridge))
            else:
                tx.insert("lost_uplink", node=self.node, bridge=bridge)
            kind = "node.uplink-back" if bridge in before else "node.uplink-lost"
            tx.event(kind, "node", self.node, event_text(kind, name=name, bridge=bridge))
        return {"bridges": len(set(self.bridges))}


@action(
    "POST /v1/vms/{vm}/ha/lost-device",
    permission="ha.report",
    summary="Migrate a VM that has lost its disk or uplink to its standby node",
    audit="move VM {vm}, which has lost its disk or uplink on node {node}",
    response=dict[str, bool],
    levels=(3,),
)
class MoveAfterLostDevice(Command, frozen=True, kw_only=True):
    """Sent by the VM's node when the loss has lasted for a while. The move counts as a failover, even if it fails."""

    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]
    node: Node
    generation: Annotated[int, field("Generation of the VM during the loss.", ge=1)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        loss = next(iter(losses(tx, self.node, self.vm)), None)
        if loss is None or loss.generation != self.generation:
            return {"accepted": False}
        row = load_vm(tx, self.vm)
        names = {"node": row.node_name, "standby": row.standby_name}
        reason = (
            message("ha.uplink-lost", **names, bridge=loss.bridge) if loss.bridge else message("ha.disk-lost", **names)
        )
        facts = load_facts(tx, row, tx.log_time_ms)
        record_decision(tx, row, facts, Decision("failover", reason), contact_at_ms=tx.log_time_ms)
        tx.event("vm.device-lost", "vm", self.vm, event_text("vm.device-lost", name=row.name, why=[reason]))
        start_migration(tx, self.vm, uses_reserve=True)
        failback.remember_node(tx, self.vm)
        count_failover(tx, row, load_policy(tx))
        return {"accepted": True}
