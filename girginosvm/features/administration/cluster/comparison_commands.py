"""Commands that nodes send to compare their databases. They only store digests, and ``verdicts`` judges those."""

from __future__ import annotations

import hashlib
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.tx import Tx

MAX_NAME_LENGTH: Final = 64
_Short = Annotated[str, msgspec.Meta(max_length=MAX_NAME_LENGTH)]
_MemberId = Annotated[str, field("Member ID.", max_length=64)]
# Each member keeps the last comparison in which it had a partner, so that a difference stays known while it is away.
_PRUNE: Final = (
    "DELETE FROM comparison_report WHERE member NOT IN (SELECT id FROM member)",
    "DELETE FROM comparison_report WHERE log_index IN "
    "(SELECT log_index FROM comparison_report GROUP BY log_index HAVING count(*) = 1)",
    "DELETE FROM comparison_report WHERE log_index NOT IN "
    "(SELECT max(log_index) FROM comparison_report GROUP BY member)",
    "DELETE FROM comparison_content WHERE digest NOT IN (SELECT digest FROM comparison_report)",
)


def _start_comparison(tx: Tx) -> dict[str, int]:
    for statement in _PRUNE:
        tx.execute(statement)
    tx.execute("INSERT OR REPLACE INTO comparison VALUES (1, ?, ?)", (tx.index, tx.log_time_ms))
    return {"index": tx.index}


@action(
    "POST /v1/cluster/comparison",
    permission="cluster.report",
    summary="Start a comparison of the databases of all nodes",
    audit="compare the databases",
    response=dict[str, int],
    levels=(4,),
)
class StartComparison(Command, frozen=True, kw_only=True):
    """Sent by the leader. Each node then reports the digests that its tables have right after this log entry."""

    def apply(self, tx: Tx) -> dict[str, int]:
        return _start_comparison(tx)


@action(
    "POST /v1/cluster/comparison/digests",
    permission="cluster.report",
    summary="Report the digests of a node's tables",
    audit="report the digests of node {member}",
    response=dict[str, bool],
    levels=(4,),
)
class ReportDigests(Command, frozen=True, kw_only=True):
    """A report is ignored if a later comparison has started."""

    member: _MemberId
    index: Annotated[int, field("The log entry that has started the comparison.", ge=1, le=2**63 - 1)]
    tables: Annotated[dict[_Short, _Short], field("The digest of each table that has rows.", max_length=1000)]

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.member)
        at_ms = tx.value("SELECT at_ms FROM comparison WHERE one = ? AND log_index = ?", (1, self.index))
        if at_ms is None:
            return {"recorded": False}
        tables = msgspec.json.encode(self.tables, order="deterministic")
        digest = hashlib.sha256(tables).hexdigest()
        tx.execute("INSERT OR IGNORE INTO comparison_content VALUES (?, ?)", (digest, tables.decode()))
        tx.execute(
            "INSERT OR REPLACE INTO comparison_report VALUES (?, ?, ?, ?)", (self.index, self.member, at_ms, digest)
        )
        return {"recorded": True}


@action(
    "POST /v1/cluster/database-replaced",
    permission="cluster.report",
    summary="Record that the database of a node was replaced",
    audit="replace the database of node {member}",
    response=dict[str, int],
    levels=(4,),
)
class RecordNewDatabase(Command, frozen=True, kw_only=True):
    """This also starts a comparison, which shows whether the databases are equal now."""

    member: _MemberId
    source: _MemberId

    def apply(self, tx: Tx) -> dict[str, int]:
        nodes.require_own_node(tx, self.member)
        names = tx.mapping("SELECT id, name FROM member WHERE id IN (?, ?) ORDER BY id", (self.member, self.source))
        name, source = (names.get(member, member) for member in (self.member, self.source))
        text = event_text("node.database-replaced", name=name, source=source)
        tx.event("node.database-replaced", "node", self.member, text, source=self.source)
        return _start_comparison(tx)
