"""Lists the memory that each node reserves for failovers."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.features.cluster.node.reserved_memory import RESERVED_SQL
from girginosvm.features.replication.reserve.schema import SHARES_SQL
from girginosvm.features.replication.reserve.service import UNUSED_SQL, Scope, load_scope
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_SQL: Final = f"""SELECT id, name, max(0, unused.bytes) AS unused_bytes, ifnull(reserved.bytes, 0) AS reserved_bytes
  FROM node JOIN ({UNUSED_SQL}) unused ON unused.node = id LEFT JOIN ({RESERVED_SQL}) reserved ON reserved.node = id
  WHERE id NOT IN (SELECT id FROM member WHERE witness)"""
_LARGEST_SHARE: Final = f"""SELECT CASE WHEN ?2 = 'domain' AND unit <> source THEN unit
    ELSE 'node ' || ifnull(node.name, source) END AS failure
  FROM ({SHARES_SQL.format(condition="r.node = ?1")}) LEFT JOIN node ON node.id = source
  GROUP BY failure ORDER BY sum(bytes) DESC, failure LIMIT 1"""


class NodeReserve(msgspec.Struct, frozen=True, kw_only=True):
    """``reserved_bytes``: the most memory that the node would take over after one failure, which is that of
    ``reserved_for``, such as "node h1" or "domain rack1". ``free_bytes``: what is left for new VMs.
    ``missing_bytes``: the part of the reserve that its own VMs have."""

    id: str
    node: str
    scope: Scope
    reserved_bytes: int
    reserved_for: str
    free_bytes: int
    missing_bytes: int


class NodeReserves(msgspec.Struct, frozen=True):
    """A page of nodes with their reserved memory."""

    items: list[NodeReserve]
    next: str
    applied_index: int


class _Node(Record, frozen=True, kw_only=True):
    id: str
    name: str
    unused_bytes: int
    reserved_bytes: int


def missing_reserves(reader: Reader) -> dict[str, int]:
    """Return the bytes of their reserve that nodes lack, by the name of each such node."""
    sql = f"SELECT name, reserved_bytes - unused_bytes AS bytes FROM ({_SQL}) WHERE bytes > 0 ORDER BY name, id"
    return reader.mapping(sql)


@action(
    "GET /v1/ha/reserve",
    cli="ha reserve list",
    permission="ha.read",
    summary="List the memory that each node keeps free for failovers",
    response=NodeReserves,
)
class ListReserves(ListQuery, frozen=True, kw_only=True):
    """Each node reserves enough memory for the VMs that it would take over in the worst failure of one node or one
    failure domain. Stopped VMs are included."""

    def fetch(self, reader: Reader) -> NodeReserves:
        request, scope = msgspec.structs.replace(self, sort=self.sort or "node"), load_scope(reader)
        rows, cursor = load_page(_Node, reader, _SQL, {"id": "id", "node": "name"}, request)
        items = [
            NodeReserve(
                id=row.id,
                node=row.name,
                scope=scope,
                reserved_bytes=row.reserved_bytes,
                reserved_for=reader.value(_LARGEST_SHARE, (row.id, scope)) if row.reserved_bytes else "",
                free_bytes=max(0, row.unused_bytes - row.reserved_bytes),
                missing_bytes=max(0, row.reserved_bytes - row.unused_bytes),
            )
            for row in rows
        ]
        return NodeReserves(items, cursor, reader.applied_index)
