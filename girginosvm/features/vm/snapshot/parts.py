"""Divides the space of a snapshot between the disks of its VM, which may be in different pools.

The row of a snapshot has the total. Each part takes its share out of the first disk's pool and books it in its own.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

import msgspec

from girginosvm.features.vm.snapshot.records import StoredSnapshot
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class SnapshotPart(Record, frozen=True, kw_only=True):
    """The space that a snapshot reserves for disk ``n``, which is not the first one."""

    vm: str
    snapshot: str
    n: int
    pool: str
    booked_bytes: int


def result_key(number: int) -> str:
    """Return the key under which a node reports how much data a disk had at a snapshot."""
    return f"disk{number}_bytes"


def parts_of(db: Reader | Tx, vm: str) -> list[SnapshotPart]:
    """Return the parts of all snapshots of a VM."""
    return db.load(SnapshotPart, "SELECT * FROM snapshot_part WHERE vm = ? ORDER BY snapshot, n", (vm,))


def bytes_by_disk(db: Reader | Tx, vm: str) -> Counter[int]:
    """Return what all snapshots of a VM reserve for each disk after the first, by its number."""
    return Counter(
        db.mapping("SELECT n, sum(booked_bytes) FROM snapshot_part WHERE vm = ? GROUP BY n ORDER BY n", (vm,))
    )


@since(level=3)
def insert_parts(tx: Tx, parts: Iterable[SnapshotPart]) -> None:
    """Book each part in its pool. The row of its snapshot must exist."""
    for part in parts:
        tx.insert("snapshot_part", **msgspec.structs.asdict(part))


def release_part(tx: Tx, snapshot: StoredSnapshot, number: int) -> int:
    """Release what a snapshot reserves inside one disk, and return how much that was."""
    shares = {part.n: part.booked_bytes for part in parts_of(tx, snapshot.vm) if part.snapshot == snapshot.id}
    size_bytes = shares.get(number, 0) if number else snapshot.booked_bytes - sum(shares.values())
    tx.execute("UPDATE snapshot SET booked_bytes = booked_bytes - ? WHERE id = ?", (size_bytes, snapshot.id))
    tx.execute("DELETE FROM snapshot_part WHERE (vm, snapshot, n) = (?, ?, ?)", (snapshot.vm, snapshot.id, number))
    return size_bytes
