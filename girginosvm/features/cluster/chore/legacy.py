"""How commands choose a node below feature level 5. Old log entries must give the same rows."""

from __future__ import annotations

from girginosvm.state.records import Database


def first_reachable_node(db: Database, preferred: str) -> str:
    """A node without heartbeats counts like any other."""
    sql = (
        "SELECT id FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) "
        "ORDER BY id IN (SELECT node FROM node_away), id <> ?, id LIMIT 1"
    )
    return str(db.value(sql, (preferred,)) or "")
