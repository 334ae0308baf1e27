"""The table with the fingerprint of the cluster key."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE cluster_key (
  one INTEGER PRIMARY KEY CHECK (one = 1), mark TEXT NOT NULL
) STRICT;
""",
    ),
)
