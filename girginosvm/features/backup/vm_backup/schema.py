"""Tables of the backups of VMs.

``vm_backup`` has the complete backups; its rows outlive their VM. ``backup_run`` has those that are being made, at
most one for each VM. ``backup_use`` says which operations read a backup; a row counts only while its operation runs.
``backup_scan`` has the destinations whose backups a node is listing, and ``scan_result`` what the last scan of each has
changed. ``backup_place`` names the backup of each row that is a further place of one. ``backup_full_read`` says why
a backup has read all data of a disk.

The triggers end a run, a deletion or a scan together with its operation, whatever has ended that: a report, a user, the
removal of its node, or a recovery of the cluster.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm_backup (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, vm_name TEXT NOT NULL, project TEXT NOT NULL,
  cluster TEXT NOT NULL, destination TEXT NOT NULL, repository TEXT NOT NULL, key TEXT NOT NULL, snapshot TEXT NOT NULL,
  node TEXT NOT NULL, policy TEXT NOT NULL, taken_at_ms INTEGER NOT NULL, consistency TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, read_bytes INTEGER NOT NULL DEFAULT 0, sent_bytes INTEGER NOT NULL DEFAULT 0,
  frozen_ms INTEGER NOT NULL DEFAULT 0, duration_ms INTEGER NOT NULL DEFAULT 0, protected INTEGER NOT NULL DEFAULT 0,
  verified_at_ms INTEGER NOT NULL DEFAULT 0, damage TEXT NOT NULL DEFAULT '', deleter TEXT NOT NULL DEFAULT '',
  spec TEXT NOT NULL
) STRICT;
CREATE INDEX vm_backup_vm ON vm_backup (vm, taken_at_ms, id);
CREATE INDEX vm_backup_order ON vm_backup (created_index, id);
CREATE INDEX vm_backup_repository ON vm_backup (destination, repository);
CREATE INDEX vm_backup_deleter ON vm_backup (deleter) WHERE deleter <> '';
CREATE TABLE backup_run (
  vm TEXT PRIMARY KEY, id TEXT NOT NULL, created_index INTEGER NOT NULL, node TEXT NOT NULL, destination TEXT NOT NULL,
  policy TEXT NOT NULL, bandwidth_bytes_s INTEGER NOT NULL, deadline_ms INTEGER NOT NULL, operation TEXT NOT NULL,
  attempts INTEGER NOT NULL DEFAULT 0, started_at_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_run_node ON backup_run (node);
CREATE TABLE backup_use (
  backup TEXT NOT NULL, operation TEXT NOT NULL, PRIMARY KEY (backup, operation)
) STRICT, WITHOUT ROWID;
CREATE TABLE backup_scan (
  destination TEXT PRIMARY KEY, created_index INTEGER NOT NULL, node TEXT NOT NULL, operation TEXT NOT NULL,
  added INTEGER NOT NULL DEFAULT 0, removed INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TRIGGER backup_run_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'vm.backup' AND new.state <> 'running' BEGIN
  DELETE FROM backup_run WHERE node = new.node AND operation = new.id;
END;
CREATE TRIGGER backup_deletion_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'vm.backup-delete' AND new.state <> 'running' BEGIN
  UPDATE vm_backup SET deleter = '' WHERE id = new.subject_id;
END;
CREATE TRIGGER backup_scan_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'backup.scan' AND new.state <> 'running' BEGIN
  DELETE FROM backup_scan WHERE operation = new.id;
END;
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
CREATE INDEX vm_backup_time ON vm_backup (taken_at_ms, id);
CREATE INDEX vm_backup_name ON vm_backup (vm_name, vm);
""",
        level=3,
    ),
    # Only a deletion that was requested counts. A VM that went with its node, or is missing since a restore of the
    # center, has nothing left but its backups.
    SchemaChange(
        3,
        """
ALTER TABLE vm_backup ADD COLUMN vm_deleted_at_ms INTEGER NOT NULL DEFAULT 0;
CREATE INDEX vm_backup_of_deleted_vm ON vm_backup (policy, vm_deleted_at_ms, id) WHERE vm_deleted_at_ms > 0;
CREATE TRIGGER backup_vm_deleted AFTER DELETE ON vm WHEN old.doomed <> '' BEGIN
  UPDATE vm_backup SET vm_deleted_at_ms = (SELECT ifnull(max(finished_at_ms), 0) FROM operation
    WHERE subject_id = old.id AND kind = 'vm.destroy' AND created_index > old.created_index
    AND generation = old.generation) WHERE vm = old.id;
END;
CREATE TRIGGER backup_vm_returned AFTER INSERT ON vm BEGIN
  UPDATE vm_backup SET vm_deleted_at_ms = 0 WHERE vm = new.id;
END;
""",
        level=3,
    ),
    SchemaChange(4, "CREATE INDEX vm_backup_damaged ON vm_backup (vm) WHERE damage <> '';", level=3),
    SchemaChange(5, "CREATE INDEX vm_backup_project ON vm_backup (project);", level=3),
    # Backups follow their VM to another project, unless it leaves a customer: they have that customer's data.
    SchemaChange(
        6,
        """
CREATE TRIGGER backup_vm_changed_project AFTER UPDATE OF project ON vm WHEN new.project <> old.project BEGIN
  UPDATE vm_backup SET project = new.project WHERE vm = new.id AND project = old.project
    AND NOT EXISTS (SELECT 1 FROM project p WHERE p.name = old.project AND p.customer IS NOT NULL
      AND p.customer IS NOT (SELECT customer FROM project WHERE name = new.project));
END;
""",
        level=3,
    ),
    SchemaChange(
        7,
        """
CREATE TABLE backup_place (
  id TEXT PRIMARY KEY, original TEXT NOT NULL, first_index INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE scan_result (
  destination TEXT PRIMARY KEY, scan_index INTEGER NOT NULL, operation TEXT NOT NULL, added INTEGER NOT NULL,
  removed INTEGER NOT NULL, marked INTEGER NOT NULL, ended_at_ms INTEGER NOT NULL, has_answered INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    SchemaChange(
        8,
        """
CREATE TABLE backup_full_read (backup TEXT PRIMARY KEY, reason TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER full_read_unlisted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM backup_full_read WHERE backup = old.id;
END;
""",
        level=5,
    ),
)
