"""Tables of deleted backups.

``deleted_backup`` has the backups of VMs and the archives that have left their lists, while their files are still at
the destination. ``listed_row`` is the row that they had. To purge one, that row returns as one that is being deleted;
the triggers take it out again if that fails. ``purge_at_ms`` is 0 if this cluster leaves the files where they are.

``deletion_rules`` has one row. A cluster that has users when it gets the table was upgraded, and keeps its behaviour.
``backup_key_hold`` has the recovery keys of backups that have left the list without being deleted.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE deleted_backup (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, kind TEXT NOT NULL, name TEXT NOT NULL, vm TEXT NOT NULL,
  project_id TEXT NOT NULL, destination TEXT NOT NULL, repository TEXT NOT NULL, key TEXT NOT NULL,
  taken_at_ms INTEGER NOT NULL, deleted_at_ms INTEGER NOT NULL, deleted_by TEXT NOT NULL, purge_at_ms INTEGER NOT NULL,
  is_inherited INTEGER NOT NULL DEFAULT 0, location TEXT NOT NULL, listed_row TEXT NOT NULL
) STRICT;
CREATE INDEX deleted_backup_order ON deleted_backup (created_index, id);
CREATE INDEX deleted_backup_time ON deleted_backup (deleted_at_ms, id);
CREATE INDEX deleted_backup_repository ON deleted_backup (destination, repository);
CREATE INDEX deleted_backup_vm ON deleted_backup (vm, taken_at_ms);
CREATE INDEX deleted_backup_purge ON deleted_backup (purge_at_ms, id) WHERE purge_at_ms > 0;
CREATE TABLE deletion_rules (
  one INTEGER PRIMARY KEY CHECK (one = 1), keep_ms INTEGER NOT NULL, former_keep_ms INTEGER NOT NULL,
  former_until_ms INTEGER NOT NULL, admin_only INTEGER NOT NULL, has_begun INTEGER NOT NULL
) STRICT;
INSERT INTO deletion_rules SELECT 1, is_new * 604800000, 0, 0, is_new, EXISTS (SELECT 1 FROM destination)
  FROM (SELECT NOT EXISTS (SELECT 1 FROM user) AND NOT EXISTS (SELECT 1 FROM destination) AS is_new);
CREATE TABLE backup_key_hold (key TEXT PRIMARY KEY, until_ms INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER first_destination_added AFTER INSERT ON destination BEGIN
  UPDATE deletion_rules SET has_begun = 1 WHERE NOT has_begun;
END;
CREATE TRIGGER backup_purge_ended AFTER UPDATE OF deleter ON vm_backup WHEN new.deleter = '' BEGIN
  DELETE FROM vm_backup WHERE id = new.id AND EXISTS (SELECT 1 FROM deleted_backup WHERE id = new.id);
END;
CREATE TRIGGER archive_purge_failed AFTER UPDATE OF state ON center_backup WHEN new.state = 'ready' BEGIN
  DELETE FROM center_backup WHERE id = new.id AND EXISTS (SELECT 1 FROM deleted_backup WHERE id = new.id);
END;
CREATE TRIGGER archive_purged AFTER DELETE ON center_backup WHEN old.state = 'deleting' BEGIN
  DELETE FROM deleted_backup WHERE id = old.id;
END;
CREATE TRIGGER place_unlisted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM backup_place WHERE id = old.id AND NOT EXISTS (SELECT 1 FROM deleted_backup WHERE id = old.id);
END;
CREATE TRIGGER deleted_place_forgotten AFTER DELETE ON deleted_backup BEGIN
  DELETE FROM backup_place WHERE id = old.id AND NOT EXISTS (SELECT 1 FROM vm_backup WHERE id = old.id);
END;
""",
        level=4,
    ),
)
