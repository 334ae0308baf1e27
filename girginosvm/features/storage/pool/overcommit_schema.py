"""The tables with the overcommit of nodes and pools. One without a row has 100 percent."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE node_overcommit (node TEXT PRIMARY KEY, percent INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE pool_overcommit (pool TEXT PRIMARY KEY, percent INTEGER NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
)
