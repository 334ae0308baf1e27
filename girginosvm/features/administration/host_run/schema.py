"""The tables of the last run. ``records.py`` explains their columns."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE host_run (
  one INTEGER PRIMARY KEY CHECK (one = 1), id TEXT NOT NULL, kind TEXT NOT NULL, state TEXT NOT NULL,
  revision INTEGER NOT NULL DEFAULT 0, options TEXT NOT NULL, leaves_vms INTEGER NOT NULL,
  code TEXT NOT NULL DEFAULT '', why TEXT NOT NULL DEFAULT '', actor TEXT NOT NULL, starts_at_ms INTEGER NOT NULL,
  changed_at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE host_turn (
  node TEXT PRIMARY KEY, name TEXT NOT NULL, step TEXT NOT NULL, step_index INTEGER NOT NULL,
  step_at_ms INTEGER NOT NULL, turn_index INTEGER NOT NULL DEFAULT 0, has_failed INTEGER NOT NULL DEFAULT 0,
  packages INTEGER NOT NULL DEFAULT 0, drains INTEGER NOT NULL DEFAULT 0, restarts INTEGER NOT NULL DEFAULT 0,
  boot_id TEXT NOT NULL DEFAULT '', is_unverified INTEGER NOT NULL DEFAULT 0, cordon_at_ms INTEGER NOT NULL DEFAULT 0,
  gave_vote INTEGER NOT NULL DEFAULT 0, details TEXT NOT NULL DEFAULT ''
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    SchemaChange(
        2,
        """
ALTER TABLE host_turn ADD COLUMN had TEXT NOT NULL DEFAULT '';
ALTER TABLE host_turn ADD COLUMN missing TEXT NOT NULL DEFAULT '';
ALTER TABLE host_turn ADD COLUMN away TEXT NOT NULL DEFAULT '{}';
CREATE TABLE host_left_in_maintenance (node TEXT PRIMARY KEY, cordon_at_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
