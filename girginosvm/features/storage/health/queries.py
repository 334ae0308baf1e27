"""The query that lists the physical disks of all nodes."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.texts.phrases import clauses
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.health.findings import rule_of
from girginosvm.features.storage.health.members import load_members
from girginosvm.features.storage.health.responses import PhysicalDisk, PhysicalDisks
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

# The parameter has the IDs of the unreachable nodes. What was wrong with their disks still counts.
_SQL: Final = """
SELECT node || '/' || key AS id, h.created_index, node, coalesce(n.name, m.name, node) AS node_name, kind, key, h.name,
  model, serial, media, size_bytes, pools, since_ms, iif(is_stale AND h.state = 'ok', 'unknown', h.state) AS state,
  findings || iif(is_stale, ' unreachable', '') AS findings
FROM (SELECT *, node IN (SELECT value FROM json_each(?)) AS is_stale FROM storage_health WHERE kind = 'disk') h
LEFT JOIN node n ON n.id = h.node LEFT JOIN member m ON m.id = h.node"""
_COLUMNS: Final = {
    "node": "node_name",
    "since": "since_ms",
    **{name: name for name in ("id", "name", "state", "model", "serial", "media", "size_bytes", "pools", "findings")},
}


@action(
    "GET /v1/storage/disks",
    cli="storage disk list --physical",
    permission="disk.read",
    summary="List the physical disks of all nodes",
    response=PhysicalDisks,
    examples=("girginosvm storage disk list --physical --filter state!=ok",),
)
class ListPhysicalDisks(ListQuery, frozen=True, kw_only=True):
    """Each node scans its disks every 5 minutes. `status --storage` scans them now, and says what to do."""

    def fetch(self, reader: Reader) -> PhysicalDisks:
        stale = msgspec.json.encode([member.id for member in load_members(reader) if member.is_stale]).decode()
        rows, cursor = fetch_page(reader, _SQL, _COLUMNS, self, sql_params=(stale,))
        return PhysicalDisks([_to_response(row) for row in rows], cursor, reader.applied_index)


def _to_response(row: Row) -> PhysicalDisk:
    codes = row["findings"].split()
    problem = clauses(rule_of(code).says for code in codes) if codes else None
    return to_answer(
        PhysicalDisk,
        row,
        node=row["node_name"],
        pools=row["pools"].split(),
        findings=codes,
        problem=problem.text if problem else "",
        problem_said=problem,
        since=rfc3339(row["since_ms"]),
    )
