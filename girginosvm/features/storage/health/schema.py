"""``storage_health`` has each physical disk of each node, and what else of its storage is not in order."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE storage_health (
  node TEXT NOT NULL, kind TEXT NOT NULL, key TEXT NOT NULL, created_index INTEGER NOT NULL, name TEXT NOT NULL,
  state TEXT NOT NULL, findings TEXT NOT NULL, model TEXT NOT NULL, serial TEXT NOT NULL, media TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, pools TEXT NOT NULL, since_ms INTEGER NOT NULL, PRIMARY KEY (node, kind, key)
) STRICT, WITHOUT ROWID;
CREATE INDEX storage_health_state ON storage_health (state);
""",
        level=3,
    ),
)
