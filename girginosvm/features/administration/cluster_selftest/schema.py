"""Tables of the acceptance test.

``selftest_run`` has the last run, and the last one that has passed; ``one`` finds both for If-Match.
``selftest_part`` has the nodes of a run that have not ended their steps. ``selftest_object`` has all that a run has
created, from the log entry that creates it until it is gone from all hosts; its rows may outlive their run.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE selftest_run (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, state TEXT NOT NULL, started_ms INTEGER NOT NULL,
  changed_ms INTEGER NOT NULL, setup TEXT NOT NULL, one INTEGER NOT NULL DEFAULT 1
) STRICT, WITHOUT ROWID;
CREATE TABLE selftest_part (node TEXT PRIMARY KEY, heard_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TABLE selftest_step (
  run TEXT NOT NULL, node TEXT NOT NULL, n INTEGER NOT NULL, state TEXT NOT NULL, step TEXT NOT NULL,
  PRIMARY KEY (run, node, n)
) STRICT, WITHOUT ROWID;
CREATE TABLE selftest_object (
  id TEXT NOT NULL, kind TEXT NOT NULL, run TEXT NOT NULL, name TEXT NOT NULL, node TEXT NOT NULL,
  destination TEXT NOT NULL, PRIMARY KEY (id, kind)
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
