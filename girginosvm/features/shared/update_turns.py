"""What other features need to know of an update: whether it holds the feature level, and which nodes restart for it.

A reconciler that uses this watches the tables ``update_run`` and ``update_node``.
"""

from girginosvm.state.records import Database


def holds_level(db: Database) -> bool:
    """Return whether the feature level has to stay, because a node may still return to its old release."""
    # Each new node asks at level 1. Reading a table that it lacks would build those of all later levels.
    return db.has_table("update_run") and bool(
        db.value(
            "SELECT EXISTS (SELECT 1 FROM update_run "
            "WHERE state IN ('checking', 'installing', 'stopped', 'installed')) "
            "OR EXISTS (SELECT 1 FROM update_node JOIN member ON member.id = node WHERE update_node.state = 'turn')"
        )
    )


def nodes_in_turn(db: Database) -> dict[str, int]:
    """Return the IDs of the nodes that are installing a release, each with the log time at which its turn began."""
    return db.mapping("SELECT node, turn_at_ms FROM update_node WHERE state = 'turn' ORDER BY node")
