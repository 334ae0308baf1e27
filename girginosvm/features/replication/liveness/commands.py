"""What nodes report for the fast rule: their setting, and gaps in the network."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import MAX_DEAD_AFTER_MS
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.liveness import service
from girginosvm.features.replication.protection.failover_policy import dead_after_ms
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_ReportingNode = Annotated[str, field("ID of the reporting node.", max_length=64)]


def reported_setting_ms(db: Database, node: str) -> int | None:
    """Return the ``ha_dead_after`` that a node has last reported; None if it has none."""
    reported_ms: int | None = db.value("SELECT dead_after_ms FROM liveness_node_setting WHERE node = ?", (node,))
    return reported_ms


@action(
    "POST /v1/ha/dead-after",
    permission="ha.report",
    summary="Report the setting of a node for fast failover",
    audit="report the setting of node {node} for fast failover",
    response=dict[str, int],
    levels=(3,),
)
class ReportDeadAfter(Command, frozen=True, kw_only=True):
    """If it has changed since the node's last report, it becomes the cluster's. So a restart does not undo `ha arm`."""

    node: _ReportingNode
    dead_after_ms: Annotated[int | None, field("0: off. Null: the node has no such setting.")] = None

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        if self.dead_after_ms != reported_setting_ms(tx, self.node):
            tx.execute("INSERT OR REPLACE INTO liveness_node_setting VALUES (?, ?)", (self.node, self.dead_after_ms))
            service.set_dead_after(tx, self.dead_after_ms)
        return {"dead_after_ms": dead_after_ms(tx)}


@action(
    "POST /v1/ha/gaps",
    permission="ha.report",
    summary="Report that a node answered no probes for a while",
    audit="report a gap in the network of node {silent_node}",
    response=dict[str, int],
    levels=(3,),
)
class ReportNetworkGap(Command, frozen=True, kw_only=True):
    """For 24 hours a host then counts as failed only after twice that time, so that the next such gap moves no VM."""

    node: _ReportingNode
    silent_node: Annotated[str, field("ID of the node that was silent.", max_length=64)]
    gap_ms: Annotated[int, field("For how long.", ge=1, le=MAX_DEAD_AFTER_MS)]

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        name = tx.value("SELECT name FROM node WHERE id = ?", (self.silent_node,))
        before_ms = dead_after_ms(tx)
        if name is not None:  # it may have been removed meanwhile
            tx.execute("DELETE FROM network_gap WHERE gap_ms = ?", (self.gap_ms,))
            tx.insert("network_gap", gap_ms=self.gap_ms, node=self.silent_node, at_ms=tx.log_time_ms)
        after_ms = dead_after_ms(tx)
        if after_ms > before_ms:
            text = event_text("node.network-gap", name=name, gap_ms=self.gap_ms, dead_after_ms=after_ms)
            tx.event("node.network-gap", "node", self.silent_node, text)
        return {"dead_after_ms": after_ms}


@action(
    "POST /v1/ha/gaps/forget",
    permission="ha.report",
    summary="Forget network gaps that are older than 24 hours or were caused by a reboot",
    audit="forget old gaps in the network",
    response=dict[str, int],
    levels=(3,),
)
class ForgetNetworkGaps(Command, frozen=True, kw_only=True):
    """Nodes send this when a gap has reached that age, or when it was the time in which their own host booted."""

    node: _ReportingNode
    uptime_ms: Annotated[int, field("Time since the boot of its host; 0: unknown.", ge=0, le=2**48)] = 0

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.node)
        tx.execute("DELETE FROM network_gap WHERE at_ms <= ?", (tx.log_time_ms - service.GAP_MEMORY_MS,))
        if self.uptime_ms:
            for gap_ms in service.gaps_of_boot(tx, self.node, tx.log_time_ms - self.uptime_ms):
                tx.execute("DELETE FROM network_gap WHERE gap_ms = ?", (gap_ms,))
        return {"dead_after_ms": dead_after_ms(tx)}
