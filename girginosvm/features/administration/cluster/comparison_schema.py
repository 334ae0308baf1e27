"""The tables with the newest comparison of the databases, and with the digests that the members have reported."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# A comparison is named by the log entry that starts it. Members with equal databases share one ``comparison_content``,
# whose ``tables`` is a JSON object with the digest of each table that has rows.
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE comparison (
  one INTEGER PRIMARY KEY CHECK (one = 1), log_index INTEGER NOT NULL, at_ms INTEGER NOT NULL
) STRICT;
CREATE TABLE comparison_report (
  log_index INTEGER NOT NULL, member TEXT NOT NULL, at_ms INTEGER NOT NULL, digest TEXT NOT NULL,
  PRIMARY KEY (log_index, member)
) STRICT, WITHOUT ROWID;
CREATE TABLE comparison_content (digest TEXT PRIMARY KEY, tables TEXT NOT NULL) STRICT;
""",
        level=4,
    ),
)
