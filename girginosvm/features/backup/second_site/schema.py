"""The table of the destinations for which this cluster is a second site. ``asked_ms``: when its last scan began."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE second_site (
  destination TEXT PRIMARY KEY, created_at_ms INTEGER NOT NULL, settings TEXT NOT NULL, asked_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
