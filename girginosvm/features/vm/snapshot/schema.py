"""The tables of snapshots."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # ``booked_bytes`` is the size of the data that the disks had, which the snapshot keeps when the guest overwrites
    # it. It is booked in ``pool`` on ``node``. ``hardware`` describes what saved memory depends on. ``schedule`` is the
    # ID of the schedule that has made the snapshot.
    SchemaChange(
        1,
        """
CREATE TABLE snapshot (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, vm TEXT NOT NULL, name TEXT NOT NULL, note TEXT NOT NULL,
  consistency TEXT NOT NULL, memory_path TEXT NOT NULL, hardware TEXT NOT NULL, schedule TEXT NOT NULL,
  pool TEXT NOT NULL, node TEXT NOT NULL, booked_bytes INTEGER NOT NULL, at_ms INTEGER NOT NULL, UNIQUE (vm, name)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER snapshot_booked AFTER INSERT ON snapshot BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.booked_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER snapshot_freed AFTER DELETE ON snapshot BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TRIGGER snapshot_vm_deleted AFTER DELETE ON vm BEGIN
  DELETE FROM snapshot WHERE vm = old.id;
END;
""",
        level=2,
    ),
    # ``processor`` is the GuestProcessor of the guest in saved memory; empty without memory, or if it is not known.
    SchemaChange(2, "ALTER TABLE snapshot ADD COLUMN processor TEXT NOT NULL DEFAULT '';\n", level=3),
    # Disk ``n`` was added to the VM after the snapshot was made, so the snapshot is not in it.
    SchemaChange(
        3,
        """
CREATE TABLE snapshot_later_disk (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, n INTEGER NOT NULL, PRIMARY KEY (vm, snapshot, n)
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # A part moves a share of its snapshot's booking into the pool of disk ``n``.
    SchemaChange(
        4,
        """
CREATE TABLE snapshot_part (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, n INTEGER NOT NULL, pool TEXT NOT NULL, booked_bytes INTEGER NOT NULL,
  PRIMARY KEY (vm, snapshot, n)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER snapshot_part_booked AFTER INSERT ON snapshot_part BEGIN
  INSERT INTO pool_load SELECT new.pool, node, new.booked_bytes FROM snapshot WHERE id = new.snapshot
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
  UPDATE pool_load SET booked_bytes = booked_bytes - new.booked_bytes
    WHERE (pool, node) = (SELECT pool, node FROM snapshot WHERE id = new.snapshot);
END;
CREATE TRIGGER snapshot_part_freed AFTER DELETE ON snapshot_part BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes
    WHERE pool = old.pool AND node = (SELECT node FROM snapshot WHERE id = old.snapshot);
  UPDATE pool_load SET booked_bytes = booked_bytes + old.booked_bytes
    WHERE (pool, node) = (SELECT pool, node FROM snapshot WHERE id = old.snapshot);
END;
CREATE TRIGGER snapshot_parts_deleted BEFORE DELETE ON snapshot BEGIN
  DELETE FROM snapshot_part WHERE vm = old.vm AND snapshot = old.id;
END;
CREATE TRIGGER snapshot_resized AFTER UPDATE OF booked_bytes ON snapshot BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes + new.booked_bytes - old.booked_bytes
    WHERE pool = new.pool AND node = new.node;
END;
""",
        level=3,
    ),
    # ``volumes.py``, ``systems.py`` and ``standby.py`` describe these tables.
    SchemaChange(
        5,
        """
CREATE TABLE snapshot_volume (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, n INTEGER NOT NULL, path TEXT NOT NULL, size_bytes INTEGER NOT NULL,
  reserved_bytes INTEGER NOT NULL, keeps INTEGER NOT NULL, PRIMARY KEY (vm, snapshot, n)
) STRICT, WITHOUT ROWID;
CREATE INDEX snapshot_volume_path ON snapshot_volume (path);
CREATE TABLE snapshot_system (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, system TEXT NOT NULL, user_data TEXT NOT NULL, PRIMARY KEY (vm, snapshot)
) STRICT, WITHOUT ROWID;
CREATE TABLE snapshot_standby (
  vm TEXT PRIMARY KEY, created_index INTEGER NOT NULL, node TEXT NOT NULL, snapshot TEXT NOT NULL, state TEXT NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    SchemaChange(
        6,
        """
CREATE TABLE clone_target (
  vm TEXT PRIMARY KEY, target TEXT NOT NULL, pool TEXT NOT NULL, starts INTEGER NOT NULL, operation TEXT NOT NULL,
  generation INTEGER NOT NULL, migration TEXT NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # ``instances.py`` describes this table.
    SchemaChange(
        7,
        """
CREATE TABLE snapshot_instance (
  vm TEXT NOT NULL, snapshot TEXT NOT NULL, instance TEXT NOT NULL, PRIMARY KEY (vm, snapshot)
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
)
