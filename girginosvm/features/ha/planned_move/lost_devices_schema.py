"""``lost_uplink`` has the bridges of each node whose network cards have no carrier."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE lost_uplink (node TEXT NOT NULL, bridge TEXT NOT NULL, PRIMARY KEY (node, bridge)) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
)
