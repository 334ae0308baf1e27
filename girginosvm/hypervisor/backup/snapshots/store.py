"""What backups need of a storage that can compare two snapshots of a disk."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Protocol

import msgspec

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.host.host_types import PoolFacts

# A snapshot holds all that its guest overwrites, so a pool that is fuller than this keeps none.
MAX_USED_PERCENT: Final = 75
POOL_IS_FULL: Final = "the pool is too full to keep a snapshot between backups"
SNAPSHOT_IS_GONE: Final = "the storage has no snapshot from the previous backup"


class Snapshot(msgspec.Struct, frozen=True):
    """A snapshot that nothing writes to. The storage gives no other one the same ``identity``."""

    name: str
    identity: str


class Note(msgspec.Struct, frozen=True, kw_only=True):
    """Says that the disk with this name and size in a backup equals a snapshot, except in the ranges of ``gap``."""

    backup: str
    disk: str
    size_bytes: int
    snapshot: Snapshot
    gap: tuple[ByteRange, ...]


class Comparison(msgspec.Struct, frozen=True):
    """A new snapshot, and ranges outside which it equals an older one. ``problem`` says why either is missing."""

    snapshot: Snapshot | None = None
    changed: tuple[ByteRange, ...] | None = None
    problem: str = ""


class SnapshotStore(Protocol):
    """Takes the paths of disks and of pools. All methods raise HostError."""

    async def take(self, path: str, name: str, older: Snapshot | None) -> Comparison:
        """Make a snapshot with all writes that have completed, also those in a cache, and compare it with ``older``."""
        ...

    async def remove(self, path: str, name: str) -> None:
        """Delete a snapshot, if it exists."""
        ...

    async def survey(self, pool: str, paths: Collection[str]) -> dict[str, list[str]]:
        """Return the names of the snapshots by disk: those of ``paths``, and all others that only this node has.

        A pool that is away is an error if there are ``paths``."""
        ...

    async def has_room(self, pool: str) -> bool:
        """Return whether a pool may keep snapshots."""
        ...

    async def read_notes(self, path: str) -> bytes:
        """Return what was last written for a disk, or nothing."""
        ...

    async def write_notes(self, path: str, notes: bytes) -> None:
        """Store the notes of a disk where each node finds them that can open it."""
        ...


def has_room(facts: PoolFacts) -> bool:
    """Return whether a pool with this space may keep snapshots."""
    return 100 * (facts.capacity_bytes - facts.free_bytes) <= MAX_USED_PERCENT * facts.capacity_bytes
