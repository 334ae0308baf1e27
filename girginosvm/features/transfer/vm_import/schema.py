"""The table of the latest imports that have ended. An import in progress is a task of its VM."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE ended_import (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL, project_name TEXT NOT NULL,
  node_name TEXT NOT NULL, task TEXT NOT NULL, created_at_ms INTEGER NOT NULL, ended_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
)
