"""The table of snapshots."""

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
)
