"""The table of changes to replicated disks that a node has yet to carry out. ``records.py`` explains its columns.

Former disks leave DRBD together with a replaced copy. A new copy on that node must not get them, since other disks may
have their numbers by then.
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE disk_change (
  vm TEXT NOT NULL, node TEXT NOT NULL, minor INTEGER NOT NULL, created_index INTEGER NOT NULL, name TEXT NOT NULL,
  step TEXT NOT NULL, volume INTEGER NOT NULL, pool TEXT NOT NULL, backing TEXT NOT NULL, size_bytes INTEGER NOT NULL,
  booked_bytes INTEGER NOT NULL, image TEXT NOT NULL, keeps INTEGER NOT NULL, problem_code TEXT NOT NULL,
  problem TEXT NOT NULL, PRIMARY KEY (vm, node, minor)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER disk_change_booked AFTER INSERT ON disk_change BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.booked_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER disk_change_released AFTER DELETE ON disk_change BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.booked_bytes WHERE pool = old.pool AND node = old.node;
END;
""",
        level=3,
    ),
    SchemaChange(
        2,
        """
CREATE TRIGGER disk_change_copy_deleted AFTER DELETE ON replica_replaced WHEN NOT old.waits BEGIN
  UPDATE disk_change SET step = 'delete' WHERE vm = old.vm AND node = old.node
    AND step IN ('release', 'released', 'drop');
END;
""",
        level=3,
    ),
)
