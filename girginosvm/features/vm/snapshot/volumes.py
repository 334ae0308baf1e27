"""Keeps track of the parts of snapshots that are not inside the disks of their VM.

Such a *snapshot volume* is a thin snapshot, a reflink, a former disk of the VM, or the saved memory that belongs to
them. On each node that has it, it is a retained disk (``docs/adr/0066-snapshot-volumes.md``).
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import disks as replica_disks
from girginosvm.features.replication.replica.service import device_path
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import Pool, find_retained_disk_at
from girginosvm.features.vm.snapshot.records import StoredSnapshot
from girginosvm.features.vm.vm.records import Vm, disks_of, find_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

MEMORY: Final = -1  # in place of the number of a disk


class SnapshotVolume(Record, frozen=True, kw_only=True):
    """Where a snapshot has disk ``n``, which had ``size_bytes``. ``reserved_bytes`` is how much data that was.

    Several snapshots can be inside one former disk. It is deleted with the last of them, unless the user ``keeps`` it.
    """

    vm: str
    snapshot: str
    n: int
    path: str
    size_bytes: int
    reserved_bytes: int
    keeps: bool = False


class InstantCopy(msgspec.Struct, frozen=True, kw_only=True):
    """The thin snapshot or reflink that a snapshot needs of ``origin``, which has the data of the raw disk ``n``."""

    n: int
    pool: Pool
    origin: str
    path: str
    size_bytes: int


def instant_copies(db: Database, vm: str, snapshot: str) -> list[InstantCopy]:
    """Return the volumes that a new snapshot of a VM needs. They have the same paths on its standby node."""
    copies, backings = [], {device_path(each.minor): each.backing for each in replica_disks.disks_of(db, vm)}
    for disk in disks_of(db, vm):
        if not disk.keeps_snapshots:
            pool = storage.get_pool(db, disk.pool)
            origin = backings.get(disk.path, disk.path)
            path = disk_path(pool.path, f"{vm}-{disk.n}-snap{snapshot[-12:]}", "raw")
            copies.append(InstantCopy(n=disk.n, pool=pool, origin=origin, path=path, size_bytes=disk.size_bytes))
    return copies


def has_memory_as_volume(db: Database, vm: str) -> bool:
    """Return whether memory that a VM saves now is a snapshot volume, since it cannot move as one with its disks."""
    return any(disk.is_shared or not disk.keeps_snapshots for disk in disks_of(db, vm))


def volumes_of(db: Database, vm: str, snapshot: str) -> dict[int, SnapshotVolume]:
    """Return the volumes of a snapshot by the number of the disk."""
    sql = "SELECT * FROM snapshot_volume WHERE vm = ? AND snapshot = ? ORDER BY n"
    return {volume.n: volume for volume in db.load(SnapshotVolume, sql, (vm, snapshot))}


def _nodes_with(db: Database, path: str) -> list[str]:
    return db.column("SELECT node FROM disk_kept WHERE path = ? AND NOT deleting ORDER BY node", (path,))


def usable_nodes(db: Database, vm: Vm, snapshot: str, *, with_memory: bool = False) -> list[str]:
    """Return the nodes that have a snapshot. One without volumes, or with only shared ones, is where its VM is."""
    paths = [each.path for each in volumes_of(db, vm.id, snapshot).values() if with_memory or each.n != MEMORY]
    paths = [path for path in paths if kind_of(path).reach == "node" or not _nodes_with(db, path)]
    return sorted(set.intersection(*(set(_nodes_with(db, path)) for path in paths))) if paths else [vm.node]


def require_on_node(db: Reader | Tx, vm: Vm, snapshot: StoredSnapshot, *, with_memory: bool = False) -> None:
    """Raise Conflict ``snapshot-elsewhere`` unless the node of a VM has all volumes of a snapshot."""
    if vm.node in usable_nodes(db, vm, snapshot.id, with_memory=with_memory):
        return
    others = usable_nodes(db, vm, snapshot.id)
    if vm.node in others:
        detail = phrase("the memory of snapshot {snapshot} is not on the node of the VM", snapshot=snapshot.name)
        raise Conflict("snapshot-elsewhere", detail, hint=phrase("--no-memory reverts the disks, and boots from them"))
    if not others:
        detail = phrase("no node of the cluster has all disks of snapshot {snapshot}", snapshot=snapshot.name)
        raise Conflict(
            "snapshot-elsewhere", detail, hint=f"girginosvm vm snapshot delete {vm.name} --name {snapshot.name}"
        )
    node = nodes.node_name(db, others[0])
    detail = phrase("snapshot {snapshot} is on node {node}; move the VM there first", snapshot=snapshot.name, node=node)
    raise Conflict("snapshot-elsewhere", detail, hint=f"girginosvm vm migrate {vm.name} --node {node}")


def insert_volume(tx: Tx, volume: SnapshotVolume) -> None:
    """Record where a part of a snapshot is. ``keep_on_node`` says which nodes have it."""
    tx.insert("snapshot_volume", **msgspec.structs.asdict(volume))


def keep_on_node(tx: Tx, vm: Vm, node: str, path: str, *, pool: str, size_bytes: int, image: str = "") -> None:
    """List a volume as a retained disk, unless it is one. It is in no project, which pays for its snapshot already."""
    if find_retained_disk_at(tx, node, path) is None:
        storage.insert_retained_disk(
            tx, node, path, pool=pool, size_bytes=size_bytes, image=image, vm_name=vm.name, vm=""
        )


def discard_copies(tx: Tx, vm: Vm, snapshot: str, node: str) -> None:
    """Let a node delete the instant copies that it may have made for a snapshot which does not get them."""
    for copy in instant_copies(tx, vm.id, snapshot):
        keep_on_node(tx, vm, node, copy.path, pool=copy.pool.id, size_bytes=0)
        storage.purge_disk(tx, node, copy.path)


def release_volumes(
    tx: Tx, vm: str, *, snapshot: str = "", number: int | None = None, purge: bool = True, keeps_memory: bool = False
) -> None:
    """Give up the volumes of a VM, or those of one snapshot or disk.

    Those that no other snapshot needs are deleted by their nodes, or without ``purge`` become ordinary retained disks.
    Saved memory is retained only with ``keeps_memory``.
    """
    for volume in tx.load(SnapshotVolume, "SELECT * FROM snapshot_volume WHERE vm = ? ORDER BY snapshot, n", (vm,)):
        if snapshot not in ("", volume.snapshot) or number not in (None, volume.n):
            continue
        tx.execute("DELETE FROM snapshot_volume WHERE (vm, snapshot, n) = (?, ?, ?)", (vm, volume.snapshot, volume.n))
        if storage.holds_snapshots(tx, volume.path):
            continue
        for node in _nodes_with(tx, volume.path):
            if (purge and not volume.keeps) or (volume.n == MEMORY and not keeps_memory):
                storage.purge_disk(tx, node, volume.path)
            else:
                storage.retain_again(tx, node, volume.path, size_bytes=volume.size_bytes, vm=vm)


def release_with_vm(tx: Tx, vm: str) -> None:
    """Delete the volumes of a VM that a user deletes. If it is lost with its node, they may be all that is left."""
    row = find_vm(tx, vm)
    is_deleted = row is not None and row.deletion and not nodes.unreachable_name(tx, row.node)
    release_volumes(tx, vm, purge=bool(is_deleted or (row and row.deletion == "purge")))


def keep_volumes(tx: Tx, vm: str, snapshot: str) -> None:
    """Let the volumes of a snapshot become retained disks when they are given up."""
    for volume in volumes_of(tx, vm, snapshot).values():
        tx.execute("UPDATE snapshot_volume SET keeps = 1 WHERE path = ?", (volume.path,))


def is_kept(db: Database, path: str) -> bool:
    """Return whether the user keeps a volume when no snapshot needs it any more."""
    return db.one("SELECT 1 FROM snapshot_volume WHERE path = ? AND keeps LIMIT 1", (path,)) is not None


def use_copy(tx: Tx, path: str, new_path: str) -> None:
    """Let the snapshots in a volume use a copy of it, which is deleted with the last of them."""
    tx.execute("UPDATE snapshot_volume SET path = ?, keeps = 0 WHERE path = ?", (new_path, path))
