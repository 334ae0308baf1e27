"""Tables of balancing.

``balance_move`` has the planned and the past moves, and ``balance_vm`` their VMs. The result of a move is in the
operations of these. ``node_busy`` has the coarse load that placement reads; a quiet node has no row. Only a new cluster
begins with ``places_by_load``.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE balance_policy (
  one INTEGER PRIMARY KEY CHECK (one = 1), is_automatic INTEGER NOT NULL, hours TEXT NOT NULL, time_zone TEXT NOT NULL,
  minutes INTEGER NOT NULL, places_by_load INTEGER NOT NULL
) STRICT;
INSERT INTO balance_policy SELECT 1, 0, '', '', 5, NOT EXISTS (SELECT 1 FROM node);
CREATE TABLE balance_move (
  number INTEGER PRIMARY KEY, source TEXT NOT NULL, target TEXT NOT NULL, details TEXT NOT NULL,
  is_automatic INTEGER NOT NULL, actor TEXT NOT NULL, state TEXT NOT NULL, why TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE INDEX balance_move_state ON balance_move (state, at_ms);
CREATE TABLE balance_vm (
  vm TEXT NOT NULL, move INTEGER NOT NULL, operation TEXT NOT NULL, PRIMARY KEY (vm, move)
) STRICT, WITHOUT ROWID;
CREATE INDEX balance_vm_move ON balance_vm (move);
CREATE TABLE node_busy (node TEXT PRIMARY KEY, level INTEGER NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
