"""What other features use of storage: the capacity of pools, and retained disks."""

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.host.pool_paths import pool_kind
from girginosvm.features.node.placement_types import PoolSpace
from girginosvm.features.storage.records import (
    Pool,
    RetainedDisk,
    find_pool,
    find_retained_disk_at,
)
from girginosvm.features.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx


class PoolCapacity(msgspec.Struct, frozen=True):
    """A pool, with its space on each node that has reported it."""

    name: str
    path: str
    nodes: dict[str, PoolSpace]


class _PoolOnNode(Record, frozen=True, kw_only=True):
    node: str
    capacity_bytes: int
    problem: str
    left_bytes: int | None  # None if no pool of the file system is usable


def get_pool(db: Database, pool: str) -> Pool:
    """The row of a pool. Raises NotFound ``pool-missing``."""
    row = find_pool(db, pool)
    if row is None:
        raise NotFound("pool-missing", f"there is no storage pool {pool}")
    return row


def pool_capacity(db: Database, pool: str) -> PoolCapacity:
    """The space that can still be provisioned in a pool, by node. Raises NotFound ``pool-missing``.

    Disks count with their full size although they start small, so that no pool is ever filled beyond its reserve:
    ``available = free + allocated by disks - provisioned to disks - reserve``, over all pools of the node that share
    the file system.
    """
    pool_row = get_pool(db, pool)
    rows = db.load(
        _PoolOnNode,
        "SELECT f.node, f.capacity_bytes, f.problem, ("
        " SELECT min(free_bytes) + sum(allocated_bytes) - ifnull(sum(booked_bytes), 0) FROM pool_found o"
        " LEFT JOIN pool_load ON pool_load.pool = o.pool AND pool_load.node = o.node WHERE o.node = f.node AND"
        " o.problem = '' AND CASE f.filesystem WHEN '' THEN o.pool = f.pool ELSE o.filesystem = f.filesystem END"
        ") AS left_bytes FROM pool_found f WHERE f.pool = ? ORDER BY f.node",
        (pool,),
    )
    nodes = {}
    for node in rows:
        reserve = node.capacity_bytes * pool_row.reserve_percent // 100
        nodes[node.node] = PoolSpace((node.left_bytes or 0) - reserve, reserve, node.problem)
    return PoolCapacity(pool_row.name, pool_row.path, nodes)


def retain_disks(tx: Tx, vm: str, name: str, node: str, *, disks_never_created: tuple[int, ...] = ()) -> None:
    """Retain the disks of a VM that is deleted. They stay provisioned, and linked clones still need their image,
    until a user deletes or forgets them. Disks in ``disks_never_created`` have no file and are skipped."""
    for disk in tx.all("SELECT * FROM vm_disk WHERE vm = ? ORDER BY n", (vm,)):
        if disk["n"] not in disks_never_created:
            _retain_disk(tx, disk, name, node)


def release_disk(tx: Tx, vm: VmView, disk: Row, *, purge: bool) -> None:
    """Take a disk from a VM that no longer uses it. It is retained, or with ``purge`` deleted by its node."""
    tx.execute("DELETE FROM vm_disk WHERE vm = ? AND n = ?", (vm.id, disk["n"]))
    _retain_disk(tx, disk, vm.name, vm.node)
    tx.execute("UPDATE disk_kept SET deleting = ? WHERE path = ? AND node = ?", (int(purge), disk["path"], vm.node))


def _retain_disk(tx: Tx, disk: Row, name: str, node: str) -> None:
    # A VM that was adopted with a retained disk before version 2 has left the disk's row, with the image that it
    # needs.
    before = remove_retained_disk(tx, node, disk["path"]) if tx.version > 1 else None
    image = "" if disk["full_copy"] else disk["image"]
    tx.insert(
        "disk_kept",
        id=tx.new_id(),
        created_index=tx.index,
        path=disk["path"],
        pool=disk["pool"] or (before.pool if before else ""),
        node=node,
        size_bytes=max(disk["size_bytes"], before.size_bytes if before else 0),
        image=image or (before.image if before else ""),
        vm_name=name,
        at_ms=tx.log_time_ms,
    )


def remove_retained_disk(tx: Tx, node: str, path: str) -> RetainedDisk | None:
    """Remove a disk from the retained ones because a VM uses it again. Returns its row, or None."""
    row = find_retained_disk_at(tx, node, path)
    if row is not None:
        tx.execute("DELETE FROM disk_kept WHERE id = ?", (row.id,))
    return row


class PoolReport(Record, frozen=True):
    """A node's last report on a pool."""

    name: str
    capacity_bytes: int
    free_bytes: int
    reserve_percent: int
    problem: str


def pool_directories(reader: Reader, node: str) -> tuple[str, ...]:
    """The directories of a node's pools, in order of path. Pools on LVM have none."""
    paths = reader.column(
        "SELECT path FROM pool_found f JOIN pool ON pool.id = f.pool WHERE f.node = ? ORDER BY path", (node,)
    )
    return tuple(path for path in paths if pool_kind(path) == "directory")


def reported_pools(reader: Reader, node: str) -> tuple[PoolReport, ...]:
    """A node's last reports on its pools, in order of name."""
    reports = reader.load(
        PoolReport,
        "SELECT name, capacity_bytes, free_bytes, reserve_percent, problem FROM pool_found f "
        "JOIN pool ON pool.id = f.pool WHERE f.node = ? ORDER BY name",
        (node,),
    )
    return tuple(reports)
