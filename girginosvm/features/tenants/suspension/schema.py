"""The tables of suspended VMs.

``vm_suspension`` has a row for each VM that is kept off. Triggers put each VM into ``suspension_check`` whose
suspension or power may have changed; ``enforcement.py`` empties that table at the end of the same command.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm_suspension (
  vm TEXT PRIMARY KEY, is_own INTEGER NOT NULL, reason TEXT NOT NULL, at_ms INTEGER NOT NULL, resumes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE suspension_check (id TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
CREATE TRIGGER suspension_vm_added AFTER INSERT ON vm WHEN EXISTS (SELECT 1 FROM project p
    JOIN customer c ON c.id = p.customer WHERE p.name = new.project AND c.suspended_at_ms > 0) BEGIN
  INSERT INTO suspension_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_vm_changed AFTER UPDATE OF power, stop_mode, stop_by_ms, project ON vm
WHEN new.project <> old.project OR EXISTS (SELECT 1 FROM vm_suspension WHERE vm = new.id) BEGIN
  INSERT INTO suspension_check VALUES (new.id) ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_project_moved AFTER UPDATE OF customer ON project BEGIN
  INSERT INTO suspension_check SELECT id FROM vm WHERE project = new.name ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER suspension_customer_changed AFTER UPDATE OF suspended_at_ms ON customer BEGIN
  INSERT INTO suspension_check SELECT vm.id FROM project p JOIN vm ON vm.project = p.name WHERE p.customer = new.id
    ON CONFLICT DO NOTHING;
END;
""",
        level=3,
    ),
)
