"""Tables of the verification of backups.

A repository is identified by destination, path and ``place``. That is the node whose own disk has the directory, and
otherwise empty: after a VM has moved, two nodes can have different repositories at the same path.

``backup_check`` has the checks that run; a row goes with its operation. ``repository_schedule`` has the next weekly
check of each repository that has had one; a row goes with the last backup. ``backup_wish`` has what was asked for
together with a backup; a row goes when the run ends, or when the verification that it asks for begins.

A check that has failed is due again once its destination was changed, which may have corrected the cause.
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
    SchemaChange(
        3,
        """
CREATE TABLE backup_wish (
  backup TEXT PRIMARY KEY, verify INTEGER NOT NULL, is_full INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER wished_run_ended AFTER DELETE ON backup_run BEGIN
  DELETE FROM backup_wish WHERE backup = old.id AND NOT (verify AND EXISTS (SELECT 1 FROM vm_backup WHERE id = old.id));
END;
CREATE TRIGGER wished_backup_deleted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM backup_wish WHERE backup = old.id;
END;
CREATE TRIGGER checked_destination_changed AFTER UPDATE OF settings, secrets ON destination
WHEN new.settings <> old.settings OR new.secrets <> old.secrets BEGIN
  UPDATE repository_schedule SET due_at_ms = 0 WHERE destination = new.id AND failed;
  UPDATE backup_check SET attempts = 0 WHERE destination = new.id;
END;
""",
        level=4,
    ),
)
