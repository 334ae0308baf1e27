"""Tables of restore tests. A test that runs has no row: it is the task of its temporary VM.

``restore_test`` has the last result of each backup, and goes with it. ``node`` has the file ``screenshot``: the
ID of the temporary VM. ``restore_test_status`` has the last test of each VM at a destination, since the retention
deletes a backup long before the next test is due. A row goes with the last backup there.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE restore_test (
  backup TEXT PRIMARY KEY, node TEXT NOT NULL, screenshot TEXT NOT NULL, at_ms INTEGER NOT NULL,
  result TEXT NOT NULL, problem TEXT NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE restore_test_status (
  vm TEXT NOT NULL, destination TEXT NOT NULL, vm_name TEXT NOT NULL, attempted_ms INTEGER NOT NULL,
  is_postponed INTEGER NOT NULL, tested_ms INTEGER NOT NULL DEFAULT 0, result TEXT NOT NULL DEFAULT '',
  PRIMARY KEY (vm, destination)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER tested_backup_deleted AFTER DELETE ON vm_backup BEGIN
  DELETE FROM restore_test WHERE backup = old.id;
  DELETE FROM restore_test_status WHERE vm = old.vm AND destination = old.destination
  AND NOT EXISTS (SELECT 1 FROM vm_backup b WHERE b.vm = old.vm AND +b.destination = old.destination);
END;
""",
        level=3,
    ),
)
