"""The one rule that says which node works for the cluster, and whose work no other node waits for."""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.chore import legacy
from girginosvm.features.cluster.node.service import UNRESPONSIVE_SQL
from girginosvm.state.records import Database
from girginosvm.state.versions import since

# A query for the nodes whose agents cannot be expected to work now. Commands use it too, so below feature level 5 it
# has only those that the leader cannot reach.
ABSENT_NODES_SQL: Final = f"""SELECT node FROM node_away UNION SELECT id FROM node
  WHERE (SELECT feature_level FROM machine_state) >= 5 AND {UNRESPONSIVE_SQL}"""
_FIRST_NODE: Final = f"""SELECT id FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness)
  ORDER BY id IN (SELECT node FROM node_away), {UNRESPONSIVE_SQL}, id <> ?, id LIMIT 1"""


def absent_nodes(db: Database) -> frozenset[str]:
    """Return the nodes whose agents cannot be expected to work now."""
    return frozenset(db.column(ABSENT_NODES_SQL))


def working_node(db: Database, preferred: str = "") -> str:
    """Return the node for work that any node can do: ``preferred`` if it responds, or else the first node that does.

    A node responds while the leader reaches it and its agent sends heartbeats. A witness is never chosen. Two nodes can
    see themselves chosen for a moment, so the command for the work checks again that the work is due.
    """
    return str(db.value(_FIRST_NODE, (preferred,)) or "")


@since(level=5, before=legacy.first_reachable_node)
def assign_working_node(db: Database, preferred: str) -> str:
    """Return ``working_node`` for a command that stores its choice."""
    return working_node(db, preferred)
