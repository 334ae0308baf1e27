"""Records the times in which a node could not report. One row stands for all its VMs.

The leader's report that a node is unreachable opens a gap. Only the node itself closes it, since only it knows whether
its host has booted meanwhile.
"""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.tenants.availability.records import Gap
from girginosvm.features.tenants.usage.intervals import OPEN_MS, RETENTION_MS
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# The leader records a node after 5 s of silence, looks every 2 s, and may have to be elected first.
_NOTICED_WITHIN_MS: Final = 10_000
# A node sends a heartbeat after 60 to 75 s. An older one means that the leader could not notice it in time.
_HEARTBEAT_LATE_MS: Final = 90_000
# A node's own note of its last sign of life is at most so much too old, if its host has lost power.
_NOTE_AGE_MS: Final = 60_000
IN_MAINTENANCE: Final = (
    "EXISTS (SELECT 1 FROM node_cordon c WHERE c.node = {node} AND c.holder IN ('maintenance', 'shutdown'))"
)


def open_gap_since_ms(db: Database, node: str) -> int | None:
    """Return when the gap of a node began that has not ended, or None if it has none."""
    sql = "SELECT from_ms FROM availability_gap WHERE node = ? AND until_ms = ?"
    since_ms: int | None = db.value(sql, (node, OPEN_MS))
    return since_ms


def begin_gap(tx: Tx, node: str) -> None:
    """Open a gap for a node that has become unreachable, at its last sign of life."""
    heartbeat_ms = tx.value("SELECT reported_at_ms FROM node JOIN node_away ON node = id WHERE id = ?", (node,))
    if heartbeat_ms is None or open_gap_since_ms(tx, node) is not None:
        return
    is_late = tx.log_time_ms - heartbeat_ms > _HEARTBEAT_LATE_MS
    since_ms = heartbeat_ms if is_late else max(heartbeat_ms, tx.log_time_ms - _NOTICED_WITHIN_MS)
    _store(tx, Gap(node=node, from_ms=_last_sign_ms(tx, node, since_ms), until_ms=OPEN_MS, reason="no-contact"))


def end_gap(tx: Tx, node: str, *, since_ms: int = 0, reason: str = "no-contact") -> None:
    """Record that a node's gap ends now. Without ``since_ms`` it is the open one, if there is one."""
    from_ms = _last_sign_ms(tx, node, since_ms) if since_ms else open_gap_since_ms(tx, node)
    tx.execute("DELETE FROM availability_gap WHERE node = ? AND until_ms = ?", (node, OPEN_MS))
    if from_ms is not None and from_ms < tx.log_time_ms:
        _store(tx, Gap(node=node, from_ms=from_ms, until_ms=tx.log_time_ms, reason=reason))


def _is_in_maintenance(db: Database, node: str) -> bool:
    return bool(db.value(f"SELECT {IN_MAINTENANCE.format(node='?')}", (node,)))


def _last_sign_ms(tx: Tx, node: str, estimate_ms: int) -> int:
    """Correct an early estimate by the time at which a standby node has last had an answer, if a failover followed."""
    contact_ms: int | None = tx.value(
        "SELECT min(contact_at_ms) FROM ha_decision WHERE action = 'failover' AND at_ms >= ?1 "
        "AND contact_at_ms BETWEEN ?1 AND ?2 AND node = (SELECT name FROM node WHERE id = ?3)",
        (estimate_ms, estimate_ms + _NOTE_AGE_MS, node),
    )
    return contact_ms or estimate_ms


def _store(tx: Tx, gap: Gap) -> None:
    """Add a gap. More expired ones go than come, so the table needs no other pruning."""
    tx.execute(
        "INSERT INTO availability_gap VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING",
        (gap.node, gap.until_ms, gap.from_ms, gap.reason),
    )
    tx.execute(
        "DELETE FROM availability_gap WHERE (until_ms, node) IN "
        "(SELECT until_ms, node FROM availability_gap WHERE until_ms < ? ORDER BY until_ms, node LIMIT 2)",
        (tx.log_time_ms - RETENTION_MS,),
    )


@action(
    "POST /v1/nodes/absence",
    permission="node.report",
    summary="Report that a node could not report for a while",
    audit="report an absence of node {node}",
    response=dict[str, str],
    levels=(4,),
)
class ReportAbsence(Command, frozen=True, kw_only=True):
    """A node sends this when it has a leader again, after it has reported the VMs that have stopped meanwhile."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    since_ms: Annotated[int, field("Log time of its last sign of life; 0: it has noticed nothing.", ge=0, le=2**47)] = 0
    has_booted: Annotated[bool, field("Its host has booted since, so no guest has kept running.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        reason = "no-contact"
        if self.has_booted:
            reason = "host-shutdown" if _is_in_maintenance(tx, self.node) else "host-failed"
        # A note from the future is that of a wrong clock, and says nothing.
        end_gap(tx, self.node, since_ms=self.since_ms if self.since_ms < tx.log_time_ms else 0, reason=reason)
        begin_gap(tx, self.node)  # if the leader still takes it for unreachable
        return {"node": self.node}
