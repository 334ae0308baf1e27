"""The tables with details of a migration. ``vm_migration`` itself is one of the tables of VMs."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # The pool of each new disk, and the space that is booked for it there on the target. A migration that began at
    # feature level 2 has no such rows: all its disks go into the pool in its own row, which books them.
    SchemaChange(
        1,
        """
CREATE TABLE vm_migration_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, booked_bytes INTEGER NOT NULL,
  PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER migration_disk_booked AFTER INSERT ON vm_migration_disk BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.booked_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER migration_disk_released AFTER DELETE ON vm_migration_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER migration_disks_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_migration_disk WHERE vm = old.vm;
END;
""",
        level=3,
    ),
    # The migrations that are handovers (``handover.py``). Without ``needs_connection`` the standby node is known to
    # have every write, although the source cannot compare the copies.
    SchemaChange(
        2,
        """
CREATE TABLE vm_handover (vm TEXT PRIMARY KEY, needs_connection INTEGER NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER handover_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_handover WHERE vm = old.vm;
END;
""",
        level=3,
    ),
    # The VM is off, and its files are copied to another node (``offline_transfer.py``).
    SchemaChange(3, "ALTER TABLE vm_migration ADD COLUMN is_offline INTEGER NOT NULL DEFAULT 0;\n", level=3),
    # The former disks and their saved memory that move with a VM (``former_files.py``). ``node`` is the target.
    SchemaChange(
        4,
        """
CREATE TABLE vm_migration_file (
  vm TEXT NOT NULL, path TEXT NOT NULL, new_path TEXT NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL,
  size_bytes INTEGER NOT NULL, image TEXT NOT NULL, PRIMARY KEY (vm, path)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER migration_file_booked AFTER INSERT ON vm_migration_file BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER migration_file_released AFTER DELETE ON vm_migration_file BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER migration_files_ended AFTER DELETE ON vm_migration BEGIN
  DELETE FROM vm_migration_file WHERE vm = old.vm;
END;
""",
        level=3,
    ),
)
