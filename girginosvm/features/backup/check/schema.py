"""Tables of the verification of backups.

A repository is identified by destination, path and ``place``. That is the node whose own disk has the directory, and
otherwise empty: after a VM has moved, two nodes can have different repositories at the same path.

``backup_check`` has the checks that run; a row goes with its operation. ``repository_schedule`` has the next weekly
check of each repository that has had one; a row goes with the last backup.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE backup_check (
  operation TEXT PRIMARY KEY, created_index INTEGER NOT NULL, destination TEXT NOT NULL, repository TEXT NOT NULL,
  place TEXT NOT NULL, node TEXT NOT NULL, backup TEXT NOT NULL, is_weekly INTEGER NOT NULL, part INTEGER NOT NULL,
  stage TEXT NOT NULL DEFAULT 'waiting', attempts INTEGER NOT NULL DEFAULT 0, UNIQUE (destination, repository, place)
) STRICT, WITHOUT ROWID;
CREATE TABLE repository_schedule (
  destination TEXT NOT NULL, repository TEXT NOT NULL, place TEXT NOT NULL, due_at_ms INTEGER NOT NULL,
  part INTEGER NOT NULL, round_index INTEGER NOT NULL, failed INTEGER NOT NULL,
  PRIMARY KEY (destination, repository, place)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER backup_check_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'vm.backup-verify' AND new.state <> 'running' BEGIN
  DELETE FROM backup_check WHERE operation = new.id;
END;
CREATE TRIGGER repository_emptied AFTER DELETE ON vm_backup BEGIN
  DELETE FROM repository_schedule WHERE destination = old.destination AND repository = old.repository
  AND NOT EXISTS (SELECT 1 FROM vm_backup b
    WHERE b.destination = old.destination AND b.repository = old.repository AND place IN ('', b.node));
END;
""",
        level=3,
    ),
    SchemaChange(2, "ALTER TABLE repository_schedule ADD COLUMN needs_repair INTEGER NOT NULL DEFAULT 0;", level=3),
)
