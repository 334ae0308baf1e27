"""The single disks of a replicated VM. Triggers book each change of their rows on the standby node."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.features.shared import activity
from girginosvm.features.storage.image import service as images
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

_SPARE_DISKS: Final = """SELECT c.*, -1 AS n, pool.path AS pool_path FROM disk_change c JOIN pool ON pool.id = c.pool
  WHERE vm = ? AND node = ? AND step IN ('attach', 'attached', 'release', 'released') ORDER BY minor"""
_CHANGES_VOLUMES: Final = f"""SELECT 1 FROM disk_change JOIN replica USING (vm, node) WHERE vm = ?1 AND removing = 0
  AND step IN ('attach', 'attached', 'release', 'released', 'drop')
  UNION ALL SELECT 1 WHERE {activity.has_work("?1", activity.REVERT)} LIMIT 1"""


class ReplicatedDisk(Record, frozen=True, kw_only=True):
    """A row of ``replica_disk``. ``n`` is the number of the disk in its VM, ``volume`` that in DRBD if it was added."""

    vm: str
    n: int
    minor: int
    pool: str
    backing: str
    size_bytes: int
    volume: int | None = None

    @property
    def volume_number(self) -> int:
        """The number of the disk in DRBD."""
        return self.n if self.volume is None else self.volume


class DiskInPool(ReplicatedDisk, frozen=True, kw_only=True):
    """A volume of a DRBD resource with the path of its pool. ``n`` is negative for a spare disk."""

    pool_path: str


def disks_of(db: Database, vm: str) -> list[ReplicatedDisk]:
    """Return the replicated disks of a VM, in order of number."""
    return db.load(ReplicatedDisk, "SELECT * FROM replica_disk WHERE vm = ? ORDER BY n", (vm,))


def disks_in_copy(db: Database, vm: str, node: str) -> list[ReplicatedDisk]:
    """Return those disks of a VM that the copy on a node has, with their sizes there. A replaced copy has missed the
    later changes."""
    sql = "SELECT sizes FROM replica_replaced JOIN replica USING (vm, node) WHERE vm = ? AND node = ? AND removing"
    disks, stored = disks_of(db, vm), db.value(sql, (vm, node))
    if stored is None:
        return disks
    sizes = msgspec.json.decode(stored, type=dict[str, int])
    return [msgspec.structs.replace(disk, size_bytes=sizes[disk.backing]) for disk in disks if disk.backing in sizes]


def get_disk(db: Database, vm: str, number: int) -> ReplicatedDisk:
    """Return a replicated disk that is known to exist."""
    return next(disk for disk in disks_of(db, vm) if disk.n == number)


def has_backing(db: Database, vm: str, backing: str) -> bool:
    """Return whether a disk of a VM has its data in the volume ``backing``."""
    return any(disk.backing == backing for disk in disks_of(db, vm))


def volumes_on(db: Database, vm: str, node: str, *, with_spares: bool) -> list[DiskInPool]:
    """Return the volumes of a VM's resource on a node: its disks, then the spare ones, which it is about to get or has
    just lost."""
    disks = db.load(
        DiskInPool,
        "SELECT d.*, ifnull(pool.path, '') AS pool_path FROM replica_disk d LEFT JOIN pool ON pool.id = d.pool "
        "WHERE vm = ? ORDER BY n",
        (vm,),
    )
    return disks + (db.load(DiskInPool, _SPARE_DISKS, (vm, node)) if with_spares else [])


def changes_volumes(db: Database, vm: str) -> bool:
    """Return whether a node is adding a volume to a VM's resource, taking one away, or reverting them.

    The VM must not be protected then: DRBD cannot promote a copy with an unfinished volume, and suspends all writes for
    one that has no peer. Half of a revert is of no use to a guest.
    """
    return db.one(_CHANGES_VOLUMES, (vm,)) is not None


def insert_disk(tx: Tx, disk: ReplicatedDisk) -> None:
    """Add a disk to the copies of a VM."""
    tx.insert("replica_disk", **msgspec.structs.asdict(disk))


def resize_disk(tx: Tx, vm: str, number: int, size_bytes: int) -> None:
    """Set the size of a disk."""
    tx.execute("UPDATE replica_disk SET size_bytes = ? WHERE vm = ? AND n = ?", (size_bytes, vm, number))


def delete_disk(tx: Tx, vm: str, number: int) -> None:
    """Delete the row of a disk. Its volumes stay on the hosts."""
    tx.execute("DELETE FROM replica_disk WHERE vm = ? AND n = ?", (vm, number))


def request_iso(tx: Tx, vm: str, standby: str) -> None:
    """Let a VM's new standby node fetch the ISO images in its drives, without which the VM cannot start there."""
    for drive in ("iso", "second_iso"):
        if iso := tx.value("SELECT options ->> ? FROM vm_option WHERE vm = ?", (drive, vm)):
            images.request_copy(tx, iso, standby)
