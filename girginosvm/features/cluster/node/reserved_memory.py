"""Reads the memory that nodes keep free for failovers. The feature ``reserve`` computes it."""

from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database

# The reserve of each node that has one. There is none below feature level 3.
RESERVED_SQL: Final = """SELECT node, CASE scope WHEN 'node' THEN node_bytes ELSE domain_bytes END AS bytes
  FROM node_reserve, reserve_policy WHERE scope <> 'none'"""
RESERVE_HINT: Final = phrase(
    "girginosvm ha status --reserves shows the memory that is reserved for failovers, "
    "and ha reserve set none releases it"
)


def reserved_by_node(db: Database) -> dict[str, int]:
    """Return the bytes that are reserved for failovers, by node."""
    return db.mapping(f"{RESERVED_SQL} ORDER BY node")


def reserved_bytes(db: Database, node: str) -> int:
    """Return the bytes that are reserved for failovers on a node."""
    return db.value(f"SELECT bytes FROM ({RESERVED_SQL}) WHERE node = ?", (node,)) or 0
