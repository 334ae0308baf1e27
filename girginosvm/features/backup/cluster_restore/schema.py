"""Tables of the last restore of the center.

``cluster_restore`` has one row from the first restore on. ``first_minor``: until the confirmation, new replicated disks
get device numbers from here on, since hosts that have not joined yet use lower ones. ``restore_note``: settings in
which a host differed from the backup. ``waiting_copy``: copies of replicated disks whose VM has not returned yet, as a
``ReturningCopy`` in JSON.

``rehearsal`` has a row in a cluster that was restored for practice. ``line_ancestor`` has the lines that this cluster
comes from, each with the time at which its successor began, or 0 for the line of the last archive. ``line_seen`` has
the newest backup of a VM that each line of a cluster is known to have written.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE cluster_restore (
  one INTEGER PRIMARY KEY CHECK (one = 1), id TEXT NOT NULL, created_index INTEGER NOT NULL, backup TEXT NOT NULL,
  backup_at_ms INTEGER NOT NULL, restored_at_ms INTEGER NOT NULL, confirmed_at_ms INTEGER NOT NULL,
  first_minor INTEGER NOT NULL
) STRICT;
CREATE TABLE restore_note (
  kind TEXT NOT NULL, name TEXT NOT NULL, node_name TEXT NOT NULL, PRIMARY KEY (kind, name, node_name)
) STRICT, WITHOUT ROWID;
CREATE TABLE waiting_copy (
  vm TEXT NOT NULL, node TEXT NOT NULL, port INTEGER NOT NULL, copy TEXT NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX waiting_copy_node ON waiting_copy (node, vm);
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
CREATE TABLE rehearsal (one INTEGER PRIMARY KEY CHECK (one = 1)) STRICT;
CREATE TABLE line_ancestor (line_s INTEGER PRIMARY KEY, until_ms INTEGER NOT NULL) STRICT;
CREATE TABLE line_seen (
  cluster TEXT NOT NULL, line_s INTEGER NOT NULL, last_ms INTEGER NOT NULL, PRIMARY KEY (cluster, line_s)
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
