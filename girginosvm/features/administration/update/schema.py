"""The tables of updates. ``records.py`` explains their columns.

Two releases use them at the same time in every update, so they have no CHECK that a later state would violate.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE update_run (
  one INTEGER PRIMARY KEY CHECK (one = 1),
  id TEXT NOT NULL, revision INTEGER NOT NULL, state TEXT NOT NULL, is_rollback INTEGER NOT NULL,
  from_release TEXT NOT NULL, to_release TEXT NOT NULL, sha256 TEXT NOT NULL, size_bytes INTEGER NOT NULL,
  url TEXT NOT NULL, origin TEXT NOT NULL, is_forced INTEGER NOT NULL, backup_to TEXT NOT NULL,
  backup TEXT NOT NULL, backup_operation TEXT NOT NULL, held_level INTEGER NOT NULL, held_until_ms INTEGER NOT NULL,
  code TEXT NOT NULL, why TEXT NOT NULL, started_at_ms INTEGER NOT NULL, changed_at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE update_node (
  node TEXT PRIMARY KEY, state TEXT NOT NULL, request TEXT NOT NULL, is_rollback INTEGER NOT NULL,
  from_release TEXT NOT NULL, release TEXT NOT NULL, has_bundle INTEGER NOT NULL, step TEXT NOT NULL,
  code TEXT NOT NULL, why TEXT NOT NULL, turn_at_ms INTEGER NOT NULL, changed_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE update_mirror (one INTEGER PRIMARY KEY CHECK (one = 1), url TEXT NOT NULL) STRICT;
""",
        level=3,
    ),
    SchemaChange(2, "ALTER TABLE update_run ADD COLUMN is_held INTEGER NOT NULL DEFAULT 0;", level=4),
)
