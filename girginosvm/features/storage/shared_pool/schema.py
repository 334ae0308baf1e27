"""Tables of shared pools. Each also has a row in ``pool``, and one in ``pool_found`` for each node."""

from typing import Final

from girginosvm.core.registry import SchemaChange

CHANGES: Final = (
    # shared_pool_node has the revision that a node has reported on; ``lost_at_ms`` is 0 while it reaches the pool.
    SchemaChange(
        1,
        """
CREATE TABLE shared_pool (
  pool TEXT PRIMARY KEY, settings TEXT NOT NULL, key TEXT NOT NULL, revision INTEGER NOT NULL,
  is_claimed INTEGER NOT NULL, is_marked INTEGER NOT NULL DEFAULT 0,
  fence TEXT NOT NULL DEFAULT 'untried', fence_problem TEXT NOT NULL DEFAULT '', fence_ms INTEGER NOT NULL DEFAULT 0,
  fence_at_ms INTEGER NOT NULL DEFAULT 0,
  capacity_bytes INTEGER NOT NULL DEFAULT 0, free_bytes INTEGER NOT NULL DEFAULT 0,
  allocated_bytes INTEGER NOT NULL DEFAULT 0, health TEXT NOT NULL DEFAULT 'unknown',
  health_detail TEXT NOT NULL DEFAULT '', is_full INTEGER NOT NULL DEFAULT 0, lease_s INTEGER NOT NULL DEFAULT 0
) STRICT, WITHOUT ROWID;
CREATE TABLE shared_pool_node (
  pool TEXT NOT NULL, node TEXT NOT NULL, revision INTEGER NOT NULL, lost_at_ms INTEGER NOT NULL,
  PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_orphan (
  pool TEXT NOT NULL, path TEXT NOT NULL, size_bytes INTEGER NOT NULL, PRIMARY KEY (pool, path)
) STRICT, WITHOUT ROWID;
CREATE TABLE pool_unknown_client (
  pool TEXT NOT NULL, path TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (pool, path, address)
) STRICT, WITHOUT ROWID;
""",
        level=4,
    ),
    # pool_silent_client has recorded clients of running guests that Ceph no longer lists as watchers of their disks.
    SchemaChange(
        2,
        """
CREATE TABLE pool_silent_client (
  vm TEXT NOT NULL, pool TEXT NOT NULL, address TEXT NOT NULL, PRIMARY KEY (vm, pool, address)
) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
    # listed_pool has the pools whose rows in unused_disk are complete. ``creator`` is the VM in the name of a disk.
    SchemaChange(
        3,
        """
CREATE TABLE unused_disk (
  pool TEXT NOT NULL, path TEXT PRIMARY KEY, creator TEXT NOT NULL, size_bytes INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX unused_disk_creator ON unused_disk (creator);
CREATE TABLE listed_pool (pool TEXT PRIMARY KEY) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
    # pool_old_qemu has the nodes of a pool on NFS whose QEMU cannot lock the disks of a paused guest.
    SchemaChange(
        4,
        """
CREATE TABLE pool_old_qemu (pool TEXT NOT NULL, node TEXT NOT NULL, PRIMARY KEY (pool, node)) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
    # What Ceph has last said about its redundancy, and the part of each host in it (``redundancy.py``).
    SchemaChange(
        5,
        """
CREATE TABLE ceph_redundancy (
  pool TEXT PRIMARY KEY, failed_checks TEXT NOT NULL, asked_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE TABLE ceph_host (
  pool TEXT NOT NULL, node TEXT NOT NULL, part TEXT NOT NULL, PRIMARY KEY (pool, node)
) STRICT, WITHOUT ROWID;
""",
        level=5,
    ),
)
