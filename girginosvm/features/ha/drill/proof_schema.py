"""The tables of drills. ``records.py`` explains their columns.

A result is about two copies, so it is deleted when one of them is given up. A VM that a drill could not move away
has no node to return to.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE drill_run (
  vm TEXT NOT NULL, depth TEXT NOT NULL, created_index INTEGER NOT NULL, at_ms INTEGER NOT NULL, home TEXT NOT NULL,
  standby TEXT NOT NULL, moved_index INTEGER NOT NULL, PRIMARY KEY (vm, depth)
) STRICT, WITHOUT ROWID;
CREATE TABLE drill_result (
  vm TEXT NOT NULL, depth TEXT NOT NULL, ended_at_ms INTEGER NOT NULL, passed_at_ms INTEGER NOT NULL DEFAULT 0,
  failed_at_ms INTEGER NOT NULL DEFAULT 0, problem TEXT NOT NULL DEFAULT '', PRIMARY KEY (vm, depth)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER drilled_copy_given_up AFTER UPDATE OF removing ON replica WHEN new.removing <> old.removing BEGIN
  DELETE FROM drill_result WHERE vm = old.vm;
END;
CREATE TRIGGER drilled_copy_deleted AFTER DELETE ON replica WHEN old.removing = 0 BEGIN
  DELETE FROM drill_result WHERE vm = old.vm;
END;
CREATE TRIGGER drill_ended_at_home AFTER DELETE ON drill_run WHEN old.moved_index > 0 BEGIN
  DELETE FROM vm_home WHERE vm = old.vm AND node = (SELECT node FROM vm WHERE id = old.vm)
    AND NOT EXISTS (SELECT 1 FROM vm_migration WHERE vm = old.vm);
END;
""",
        level=3,
    ),
)
