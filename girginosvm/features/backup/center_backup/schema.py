"""The table of the center's backups."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# A row without a destination is a file in /var/backups of its node. With one, the node is the one that works on it.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE center_backup (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, cluster TEXT NOT NULL,
  destination TEXT NOT NULL, node TEXT NOT NULL, policy TEXT NOT NULL, keep INTEGER NOT NULL, daily INTEGER NOT NULL,
  state TEXT NOT NULL CHECK (state IN ('running', 'ready', 'deleting')), operation TEXT NOT NULL,
  taken_at_ms INTEGER NOT NULL, size_bytes INTEGER NOT NULL, release TEXT NOT NULL, key TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX center_backup_node ON center_backup (node, state);
CREATE INDEX center_backup_name ON center_backup (name);
""",
        level=3,
    ),
)
