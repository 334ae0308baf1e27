"""The table that says since when a VM belongs to its customer. Triggers write it, so no command can forget that."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# A row outlives its VM, so that tenants can read how the deletion has ended. It goes when the event of that is pruned.
# At feature level 3, only these triggers take the SSH keys and user-data from a VM that leaves a customer. From level 4
# on, each table declares what happens then (``Holding.customer_change``).
CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE vm_owner (
  vm TEXT PRIMARY KEY, customer TEXT NOT NULL, since_index INTEGER NOT NULL DEFAULT 0,
  since_ms INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_owner_customer ON vm_owner (customer);
CREATE INDEX vm_owner_new ON vm_owner (since_index) WHERE since_index = 0;
CREATE TRIGGER owner_vm_added AFTER INSERT ON vm BEGIN
  DELETE FROM vm_owner WHERE vm = new.id AND customer IS NOT (SELECT customer FROM project WHERE name = new.project);
  INSERT INTO vm_owner (vm, customer) SELECT new.id, customer FROM project
    WHERE name = new.project AND customer IS NOT NULL ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER owner_vm_moved AFTER UPDATE OF project ON vm WHEN new.project <> old.project BEGIN
  DELETE FROM vm_owner WHERE vm = new.id AND customer IS NOT (SELECT customer FROM project WHERE name = new.project);
  INSERT INTO vm_owner (vm, customer) SELECT new.id, customer FROM project
    WHERE name = new.project AND customer IS NOT NULL ON CONFLICT DO NOTHING;
END;
CREATE TRIGGER owner_project_moved AFTER UPDATE OF customer ON project WHEN new.customer IS NOT old.customer BEGIN
  DELETE FROM vm_owner WHERE vm IN (SELECT id FROM vm WHERE project = new.name);
  INSERT INTO vm_owner (vm, customer) SELECT id, new.customer FROM vm
    WHERE project = new.name AND new.customer IS NOT NULL;
END;
CREATE TRIGGER owner_left AFTER DELETE ON vm_owner BEGIN
  UPDATE vm SET ssh_keys = '[]', user_data = '' WHERE id = old.vm;
  DELETE FROM user_data_draft WHERE vm = old.vm;
  UPDATE vm_task SET task = json_remove(task, '$.ssh_keys')
    WHERE vm = old.vm AND kind IN ('vm.rebuild', 'vm.replicated-rebuild');
END;
CREATE TRIGGER owner_history_pruned AFTER DELETE ON event WHEN old.kind = 'vm.destroyed' BEGIN
  DELETE FROM vm_owner WHERE vm = old.subject_id AND NOT EXISTS (SELECT 1 FROM vm WHERE id = old.subject_id);
END;
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
CREATE TRIGGER owner_left_secrets AFTER DELETE ON vm_owner BEGIN
  DELETE FROM root_password WHERE vm = old.vm;
  UPDATE snapshot_system SET user_data = '', system = json_set(system, '$.columns.ssh_keys', '[]') WHERE vm = old.vm;
END;
""",
        level=3,
    ),
    # Backups that were made between two customers may have the data of the first, so they do not follow to the second.
    SchemaChange(
        3,
        """
CREATE TRIGGER owner_of_lost_vm_pruned AFTER DELETE ON event WHEN old.kind = 'vm.lost' BEGIN
  DELETE FROM vm_owner WHERE vm = old.subject_id AND NOT EXISTS (SELECT 1 FROM vm WHERE id = old.subject_id);
END;
CREATE TRIGGER backup_between_owners BEFORE UPDATE OF project ON vm_backup
WHEN (SELECT customer FROM project WHERE name = old.project) IS NULL AND EXISTS (
  SELECT 1 FROM project p CROSS JOIN usage_interval u WHERE p.name = new.project AND u.object = old.vm
    AND u.customer <> '' AND u.customer <> p.customer)
BEGIN SELECT RAISE(IGNORE); END;
""",
        level=4,
    ),
)
