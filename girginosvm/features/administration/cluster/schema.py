"""The tables with the fingerprint of the cluster key, and with the progress of backfills."""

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
    # ``step`` names a schema change. It has no row before its first batch. ``last_key`` is JSON.
    SchemaChange(
        2,
        """
CREATE TABLE backfill (step TEXT PRIMARY KEY, last_key TEXT NOT NULL, is_done INTEGER NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
