"""Reads the memory that nodes provision beyond what they have. The feature ``overcommit`` stores the setting."""

from girginosvm.state.records import Database


def overcommit_sql(node: str) -> str:
    """Return an SQL expression for these bytes, in whole MiB. ``node`` is the name of the table ``node`` in the query.

    Neither the host's reserve nor huge pages are multiplied.
    """
    return f"""ifnull((SELECT (max(0, {node}.memory_bytes - {node}.reserve_bytes - ifnull(offered.huge_bytes, 0))
      * (setting.percent - 100) / 100) >> 20 << 20
    FROM node_overcommit setting LEFT JOIN node_capability offered USING (node) WHERE setting.node = {node}.id), 0)"""


def overcommit_bytes(db: Database, node: str) -> int:
    """Return the bytes that a node provisions beyond its memory."""
    return db.value(f"SELECT {overcommit_sql('node')} FROM node WHERE id = ?", (node,)) or 0
