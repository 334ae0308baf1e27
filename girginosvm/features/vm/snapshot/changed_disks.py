"""Records which disks a snapshot lacks, because they were added to its VM or removed from it later."""

from __future__ import annotations

from girginosvm.features.vm.snapshot.parts import release_part
from girginosvm.features.vm.snapshot.service import snapshots_of
from girginosvm.features.vm.snapshot.volumes import release_volumes, volumes_of
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def later_disks(db: Reader | Tx, vm: str, snapshot: str) -> frozenset[int]:
    """Return the numbers of the disks that a VM has got since a snapshot."""
    sql = "SELECT n FROM snapshot_later_disk WHERE vm = ? AND snapshot = ? ORDER BY n"
    return frozenset(db.column(sql, (vm, snapshot)))


def disks_inside(db: Reader | Tx, vm: str, snapshot: str) -> frozenset[int]:
    """Return the numbers of the present disks of a VM whose files have a snapshot inside."""
    files = frozenset(disk.n for disk in disks_of(db, vm) if disk.keeps_snapshots)
    return files - later_disks(db, vm, snapshot) - frozenset(volumes_of(db, vm, snapshot))


@since(level=3)
def record_added_disk(tx: Tx, vm: str, number: int) -> None:
    """Record that none of the present snapshots of a VM has this disk."""
    for snapshot in tx.column("SELECT id FROM snapshot WHERE vm = ? ORDER BY id", (vm,)):
        tx.insert("snapshot_later_disk", vm=vm, snapshot=snapshot, n=number)


@since(level=3)
def record_removed_disk(tx: Tx, vm: str, number: int) -> None:
    """Record that a disk has left a VM. A guest in saved memory that had this disk can no longer continue."""
    for snapshot in snapshots_of(tx, vm):
        release_part(tx, snapshot, number)
    release_volumes(tx, vm, number=number)
    tx.execute(
        "UPDATE snapshot SET hardware = '' WHERE vm = ?1 "
        "AND id NOT IN (SELECT snapshot FROM snapshot_later_disk WHERE vm = ?1 AND n = ?2)",
        (vm, number),
    )
    tx.execute("DELETE FROM snapshot_later_disk WHERE vm = ? AND n = ?", (vm, number))
