"""The command with which a node writes into the event log that the cluster had no quorum for a while."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.timestamps import readable_time
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

MIN_LOSS_MS: Final = 10_000  # a shorter time without a leader is an election
_KIND: Final = "cluster.quorum-lost"
_MAX_TIME_MS: Final = 2**47  # a time in the year 6429, which can still be formatted


def is_recorded(db: Database, term_began_ms: int) -> bool:
    """Return whether the event log has the loss of the quorum that has ended with the term of this log time."""
    sql = "SELECT 1 FROM event WHERE noun = 'cluster' AND subject_id = ? AND kind = ?"
    return db.value(sql, (str(term_began_ms), _KIND)) is not None


@action(
    "POST /v1/cluster/quorum-losses",
    permission="node.report",
    summary="Report that the cluster had no quorum",
    audit="report a loss of the quorum",
    response=dict[str, bool],
    levels=(4,),
)
class ReportQuorumLoss(Command, frozen=True, kw_only=True):
    """The loss has ended when the next term began, which is the same for all nodes. So only the first report counts.

    Its times are those of the node's clock, since the log's time may have stood still without a leader."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    since_ms: Annotated[int, field("Since when the node had no leader, by its clock.", ge=0, le=_MAX_TIME_MS)]
    now_ms: Annotated[int, field("The present time by that clock.", ge=0, le=_MAX_TIME_MS)]
    term_began_ms: Annotated[int, field("Log time of the next leader's first entry.", ge=0, le=_MAX_TIME_MS)]
    last_change_ms: Annotated[
        int, field("If the node was off at the beginning: log time of the last entry before.", ge=0, le=_MAX_TIME_MS)
    ] = 0

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        until_ms = self.now_ms - max(0, tx.log_time_ms - self.term_began_ms)
        if until_ms - self.since_ms < MIN_LOSS_MS or is_recorded(tx, self.term_began_ms):
            return {"recorded": False}
        name = tx.value("SELECT name FROM member WHERE id = ?", (self.node,)) or nodes.node_name(tx, self.node)
        values = {"name": name, "since": readable_time(self.since_ms), "until": readable_time(until_ms)}
        if self.last_change_ms:
            text = event_text("cluster.quorum-lost.earlier", **values, last_change=readable_time(self.last_change_ms))
        else:
            text = event_text("cluster.quorum-lost", **values)
        tx.event(_KIND, "cluster", str(self.term_began_ms), text, since_ms=self.since_ms, until_ms=until_ms)
        return {"recorded": True}
