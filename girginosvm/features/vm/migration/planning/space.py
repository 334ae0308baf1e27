"""Calculates the space that a moving VM needs in each pool."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.vm.migration import legacy
from girginosvm.features.vm.migration.disks import stays_in_place
from girginosvm.features.vm.snapshot.parts import bytes_by_disk
from girginosvm.features.vm.snapshot.service import snapshot_bytes
from girginosvm.features.vm.vm.records import Vm, disks_of, has_only_shared_disks
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def space_needed(db: Reader | Tx, row: Vm, *, target: str = "", pool: str = "") -> Counter[str]:
    """Return the bytes that new disks of a VM need on ``target``, by the ID of each pool, that of its first disk first.

    ``pool`` is the one for all disks; without it, each keeps its own.
    """
    pools = new_pools(db, row, pool)
    return space_for(db, row, pools, () if _has_disks(db, row, target) else copied_disks(db, row, pools))


def copied_disks(db: Reader | Tx, row: Vm, pools: dict[int, str]) -> list[int]:
    """Return the numbers of the disks that need a new volume if a VM moves to another node, into these pools."""
    return [disk.n for disk in disks_of(db, row.id) if not stays_in_place(disk, pools[disk.n])]


def space_for(db: Reader | Tx, row: Vm, pools: dict[int, str], copied: Collection[int]) -> Counter[str]:
    needs, in_snapshots = Counter[str](), bytes_by_disk(db, row.id)
    for disk in disks_of(db, row.id):
        needs[pools[disk.n]] += disk.size_bytes + in_snapshots[disk.n] if disk.n in copied else 0
    needs[next(iter(needs))] += bytes_beside_first_disk(db, row, copied)
    return needs


def bytes_beside_first_disk(db: Reader | Tx, row: Vm, copied: Collection[int]) -> int:
    """Return what snapshots need in the new pool of the first disk. In a shared disk that stays, they have it."""
    first = disks_of(db, row.id)[0]
    if first.is_shared and first.n not in copied:
        return 0
    return snapshot_bytes(db, row) - bytes_by_disk(db, row.id).total()


@since(level=3, before=legacy.new_pools)
def new_pools(db: Reader | Tx, row: Vm, pool: str) -> dict[int, str]:
    return {disk.n: pool or disk.pool for disk in disks_of(db, row.id)}


@since(level=3, before=legacy.has_disks)
def _has_disks(db: Reader | Tx, row: Vm, node: str) -> bool:
    return node in replicas.replica_nodes(db, row.id) and not has_only_shared_disks(db, row.id)
