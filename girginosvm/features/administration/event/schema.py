"""Tables for the retention settings and for the start of a pruned event log. The state layer owns the event table."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # Position and chain hash of the last deleted event, and the number of events ever deleted.
    SchemaChange(
        1,
        """
CREATE TABLE event_anchor (
  one INTEGER PRIMARY KEY CHECK (one = 1), log_index INTEGER NOT NULL, n INTEGER NOT NULL, chain BLOB NOT NULL,
  events INTEGER NOT NULL
) STRICT;
""",
    ),
    SchemaChange(
        2,
        """
CREATE TABLE retention (
  one INTEGER PRIMARY KEY CHECK (one = 1), event_days INTEGER NOT NULL, operation_days INTEGER NOT NULL
) STRICT;
""",
    ),
)
