"""The table of booked cores and huge pages."""

from typing import Final

from girginosvm.core.registry import SchemaChange

# A VM has a row for its node, for the target of its migration, and for the node with the other copy of its disks. This
# statement deletes the rows for all other nodes.
_RELEASE: Final = """DELETE FROM vm_pinning WHERE vm = old.vm AND node NOT IN (SELECT node FROM vm WHERE id = old.vm
    UNION SELECT target FROM vm_migration WHERE vm = old.vm UNION SELECT node FROM replica WHERE vm = old.vm);"""

CHANGES: Final = (
    SchemaChange(
        1,
        f"""
CREATE TABLE vm_pinning (
  vm TEXT NOT NULL, node TEXT NOT NULL, pinning TEXT NOT NULL, memory_bytes INTEGER NOT NULL,
  huge_bytes INTEGER NOT NULL, PRIMARY KEY (vm, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_pinning_node ON vm_pinning (node);
CREATE TRIGGER pinning_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM vm_pinning WHERE vm = old.id;
END;
CREATE TRIGGER pinning_migration_ended AFTER DELETE ON vm_migration BEGIN
  {_RELEASE}
END;
CREATE TRIGGER pinning_replica_deleted AFTER DELETE ON replica BEGIN
  {_RELEASE}
END;
""",
        level=2,
    ),
)
