"""The tables of destinations and recovery keys."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE destination (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, kind TEXT NOT NULL,
  settings TEXT NOT NULL, secrets TEXT NOT NULL, created_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE backup_key (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, sealed_text TEXT NOT NULL, is_current INTEGER NOT NULL,
  origin TEXT NOT NULL, created_at_ms INTEGER NOT NULL, confirmed_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE UNIQUE INDEX backup_key_current ON backup_key (is_current) WHERE is_current;
""",
        level=3,
    ),
    # ``node`` is empty unless each node has a directory of its own. ``backup_key_rule`` has a row if a rotated key is
    # used only after its confirmation.
    SchemaChange(
        2,
        """
CREATE TABLE destination_space (
  destination TEXT NOT NULL, node TEXT NOT NULL, used_bytes INTEGER NOT NULL, free_bytes INTEGER,
  measured_at_ms INTEGER NOT NULL, PRIMARY KEY (destination, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE destination_deletion (
  destination TEXT PRIMARY KEY, result TEXT NOT NULL, tested_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE backup_key_rule (confirm_first INTEGER PRIMARY KEY CHECK (confirm_first = 1)) STRICT;
""",
        level=4,
    ),
    # The last contact that each node has reported. ``state`` is `ok` or a fault, and ``problem`` a stored message.
    SchemaChange(
        3,
        """
CREATE TABLE destination_contact (
  destination TEXT NOT NULL, node TEXT NOT NULL, state TEXT NOT NULL, problem TEXT NOT NULL,
  since_ms INTEGER NOT NULL, since_index INTEGER NOT NULL, tried_ms INTEGER NOT NULL, tried_index INTEGER NOT NULL,
  answered_ms INTEGER NOT NULL, PRIMARY KEY (destination, node)
) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
