"""Tables of storage pools, of their state on each node, and of retained disks."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    SchemaChange(
        1,
        """
CREATE TABLE pool (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, path TEXT NOT NULL UNIQUE,
  reserve_percent INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_found (
  pool TEXT NOT NULL, node TEXT NOT NULL, capacity_bytes INTEGER NOT NULL, free_bytes INTEGER NOT NULL,
  allocated_bytes INTEGER NOT NULL, problem TEXT NOT NULL, at_ms INTEGER NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
""",
    ),
    SchemaChange(
        2,
        """
CREATE TABLE disk_kept (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, path TEXT NOT NULL UNIQUE, pool TEXT NOT NULL,
  node TEXT NOT NULL, size_bytes INTEGER NOT NULL, image TEXT NOT NULL, vm_name TEXT NOT NULL, at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX disk_kept_pool ON disk_kept (pool, node);
CREATE INDEX disk_kept_image ON disk_kept (image);
""",
    ),
    # Space provisioned in a pool on a node, maintained by triggers here and in the vm feature. Pools on one file system
    # share its space, so nodes report the file system of each pool.
    SchemaChange(
        3,
        """
ALTER TABLE pool_found ADD COLUMN filesystem TEXT NOT NULL DEFAULT '';
CREATE TABLE pool_load (
  pool TEXT NOT NULL, node TEXT NOT NULL, booked_bytes INTEGER NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
INSERT INTO pool_load SELECT pool, node, sum(size_bytes) FROM disk_kept GROUP BY pool, node;
CREATE TRIGGER disk_kept_booked AFTER INSERT ON disk_kept BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER disk_kept_freed AFTER DELETE ON disk_kept BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
""",
    ),
    # For placement: the pools of a node that share a file system.
    SchemaChange(4, "CREATE INDEX pool_found_node ON pool_found (node, filesystem);\n"),
    # Two pools may share a directory, so that an administrator can add one at the default pool's.
    SchemaChange(
        5,
        """
CREATE TABLE pool_shared (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, name TEXT NOT NULL UNIQUE, path TEXT NOT NULL,
  reserve_percent INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
INSERT INTO pool_shared SELECT id, created_index, name, path, reserve_percent FROM pool;
DROP TABLE pool;
ALTER TABLE pool_shared RENAME TO pool;
""",
        level=2,
    ),
    # Two nodes may each have a file of the same path.
    SchemaChange(
        6,
        """
CREATE TABLE disk_kept_before AS SELECT * FROM disk_kept;
DROP TABLE disk_kept;
CREATE TABLE disk_kept (
  id TEXT PRIMARY KEY, created_index INTEGER NOT NULL, path TEXT NOT NULL, pool TEXT NOT NULL,
  node TEXT NOT NULL, size_bytes INTEGER NOT NULL, image TEXT NOT NULL, vm_name TEXT NOT NULL, at_ms INTEGER NOT NULL,
  UNIQUE (path, node)
) STRICT, WITHOUT ROWID;
CREATE INDEX disk_kept_pool ON disk_kept (pool, node);
CREATE INDEX disk_kept_image ON disk_kept (image);
INSERT INTO disk_kept SELECT * FROM disk_kept_before ORDER BY id;
DROP TABLE disk_kept_before;
CREATE TRIGGER disk_kept_booked AFTER INSERT ON disk_kept BEGIN
  INSERT INTO pool_load VALUES (new.pool, new.node, new.size_bytes)
    ON CONFLICT DO UPDATE SET booked_bytes = booked_bytes + excluded.booked_bytes;
END;
CREATE TRIGGER disk_kept_freed AFTER DELETE ON disk_kept BEGIN
  UPDATE pool_load SET booked_bytes = booked_bytes - old.size_bytes WHERE pool = old.pool AND node = old.node;
END;
""",
        level=2,
    ),
    # Marks retained disks that their node has to delete.
    SchemaChange(7, "ALTER TABLE disk_kept ADD COLUMN deleting INTEGER NOT NULL DEFAULT 0;\n", level=2),
    # pool_acceptance has the node that is to accept the replaced disk of a pool.
    SchemaChange(
        8,
        """
ALTER TABLE pool_found ADD COLUMN problem_code TEXT NOT NULL DEFAULT '';
CREATE TABLE pool_acceptance (
  pool TEXT PRIMARY KEY, node TEXT NOT NULL, created_index INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
""",
        level=3,
    ),
    # A retained disk stays in the project of its VM. The project is empty if that is not known.
    SchemaChange(
        9,
        """
ALTER TABLE disk_kept ADD COLUMN project TEXT NOT NULL DEFAULT '';
CREATE INDEX disk_kept_project ON disk_kept (project);
""",
        level=3,
    ),
    # vm_deletion has the VMs whose deletion was requested. ``purge_at_ms`` is 0 for disks that stay.
    SchemaChange(
        10,
        """
ALTER TABLE disk_kept ADD COLUMN purge_at_ms INTEGER NOT NULL DEFAULT 0;
CREATE INDEX disk_kept_expiring ON disk_kept (node, purge_at_ms) WHERE purge_at_ms > 0;
CREATE TABLE vm_deletion (
  vm TEXT PRIMARY KEY, project TEXT NOT NULL, at_ms INTEGER NOT NULL, purge_at_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX vm_deletion_time ON vm_deletion (at_ms);
""",
        level=3,
    ),
    # For the list of all disks, whose pages are in the order of the names of their VMs.
    SchemaChange(11, "CREATE INDEX disk_kept_vm_name ON disk_kept (vm_name, id);\n", level=3),
    # The external ID that the VM of a retained disk had.
    SchemaChange(
        12,
        """
CREATE TABLE disk_origin (disk TEXT PRIMARY KEY, external_id TEXT NOT NULL) STRICT, WITHOUT ROWID;
CREATE TRIGGER disk_origin_forgotten AFTER DELETE ON disk_kept BEGIN
  DELETE FROM disk_origin WHERE disk = old.id;
END;
""",
        level=4,
    ),
)
