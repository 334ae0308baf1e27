"""Tables of copies of backups. A copy that is complete is a row of ``vm_backup`` or ``center_backup``.

``backup_copy`` has the requests that have not ended; a row goes with its operation. ``repository`` is the one that its
node writes now, and ``sequence`` the number of the report that has said so. ``copy_debt`` has the VMs, and with an
empty ``vm`` the center, whose last copy by a policy has not succeeded yet; ``has_failed`` is set if the one before had
not either.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE backup_copy (
  operation TEXT PRIMARY KEY, created_index INTEGER NOT NULL, subject TEXT NOT NULL, node TEXT NOT NULL,
  from_destination TEXT NOT NULL, destination TEXT NOT NULL, scope TEXT NOT NULL, vm TEXT NOT NULL,
  policy TEXT NOT NULL, bandwidth_bytes_s INTEGER NOT NULL, has_begun INTEGER NOT NULL DEFAULT 0,
  repository TEXT NOT NULL DEFAULT '', copied INTEGER NOT NULL DEFAULT 0, sequence INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX backup_copy_node ON backup_copy (node, created_index);
CREATE INDEX backup_copy_vm ON backup_copy (vm);
CREATE INDEX backup_copy_repository ON backup_copy (repository);
CREATE TABLE copy_debt (
  vm TEXT NOT NULL, policy TEXT NOT NULL, destination TEXT NOT NULL, has_failed INTEGER NOT NULL DEFAULT 0,
  PRIMARY KEY (vm, policy)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER backup_copy_ended AFTER UPDATE OF state ON operation
WHEN new.kind = 'backup.copy' AND new.state <> 'running' BEGIN
  DELETE FROM backup_copy WHERE operation = new.id;
END;
""",
        level=4,
    ),
)
