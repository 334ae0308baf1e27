"""Tables of restores in place. The restore itself is a task of its VM.

``restore_disk`` has the new disks, which are booked beside the old ones until the VM has switched to them.
``restore_replication`` has the VMs that were replicated before their restore, until that is requested again.
``restore_user_data`` has the encrypted user-data of the backup, until the VM has switched to the new disks.
``vm_origin`` has the VMs whose data is from the backup of another cluster (``origin.py``).
"""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE restore_disk (
  vm TEXT NOT NULL, n INTEGER NOT NULL, node TEXT NOT NULL, pool TEXT NOT NULL, path TEXT NOT NULL,
  format TEXT NOT NULL, size_bytes INTEGER NOT NULL, PRIMARY KEY (vm, n)
) STRICT, WITHOUT ROWID;
CREATE TRIGGER restore_disk_booked AFTER INSERT ON restore_disk BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER restore_disk_released AFTER DELETE ON restore_disk BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
CREATE TABLE restore_replication (vm TEXT PRIMARY KEY, standby TEXT NOT NULL) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    SchemaChange(
        2,
        "CREATE TABLE restore_user_data (vm TEXT PRIMARY KEY, user_data TEXT NOT NULL) STRICT, WITHOUT ROWID;\n",
        level=4,
    ),
    SchemaChange(
        3,
        """
CREATE TABLE vm_origin (
  vm TEXT PRIMARY KEY, taken_at_ms INTEGER NOT NULL, restored_at_ms INTEGER NOT NULL, is_created INTEGER NOT NULL,
  has_run INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TRIGGER vm_origin_started AFTER UPDATE OF power ON vm WHEN new.power = 'on' BEGIN
  UPDATE vm_origin SET has_run = 1 WHERE vm = new.id AND NOT has_run;
END;
""",
        level=5,
    ),
)
