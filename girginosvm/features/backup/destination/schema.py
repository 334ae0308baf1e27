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
)
