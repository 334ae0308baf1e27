"""The ``SnapshotStore`` of the fake host. The section ``backup_snapshots`` has snapshots and notes by disk."""

from __future__ import annotations

import errno
import os
from collections.abc import Collection
from typing import Any

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.backup.exports import BITMAP_GRANULARITY_BYTES
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.backup.snapshots.store import (
    POOL_IS_FULL,
    SNAPSHOT_IS_GONE,
    Comparison,
    Snapshot,
    has_room,
)
from girginosvm.hypervisor.fake.devices import FakeVolumes
from girginosvm.hypervisor.fake.pools import is_hidden, require_visible
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_ceph
from girginosvm.hypervisor.fake.shared_storage.volumes import SharedVolumes
from girginosvm.hypervisor.fake.state import FakeHostState


def differences(before: str, content: str, size_bytes: int) -> tuple[ByteRange, ...]:
    """Return the ranges in which the contents of two fake disks differ."""
    old, new, step = before.encode(), content.encode(), BITMAP_GRANULARITY_BYTES
    offsets = range(0, min(max(len(old), len(new)), size_bytes), step)
    return tuple((at, min(step, size_bytes - at)) for at in offsets if old[at : at + step] != new[at : at + step])


class FakeSnapshotStore:
    """See ``SnapshotStore`` for all methods."""

    def __init__(self, state: FakeHostState) -> None:
        self._state, self._volumes, self._shared = state, FakeVolumes(state), SharedVolumes(state)

    async def take(self, path: str, name: str, older: Snapshot | None) -> Comparison:
        """Make and compare a snapshot."""
        await self._state.apply_faults("disk_exports.take_snapshot")
        if not (pool := self._pool_of(path)):
            raise HostError("snapshot-unsupported", f"{path} is not in a thin pool")
        if not await self.has_room(pool):
            return Comparison(problem=POOL_IS_FULL)
        await self._begin_change(path, needs_space=True)
        size_bytes, content = self._state.section("volumes")[path], self._state.section("contents").get(path, "")
        with self._state.edit("backup_snapshots") as disks:
            snapshots = disks.setdefault(path, {"snapshots": {}, "notes": ""})["snapshots"]
            snapshots[name] = content
        if older is None or older.name not in snapshots:
            return Comparison(Snapshot(name, name), problem=SNAPSHOT_IS_GONE)
        return Comparison(Snapshot(name, name), differences(snapshots[older.name], content, size_bytes))

    async def remove(self, path: str, name: str) -> None:
        """Delete a snapshot."""
        await self._begin_change(path, needs_space=False)
        with self._state.edit("backup_snapshots") as disks:
            disks.get(path, {}).get("snapshots", {}).pop(name, None)

    async def survey(self, pool: str, paths: Collection[str]) -> dict[str, list[str]]:
        """Return the snapshots in a pool."""
        if is_on_ceph(pool) and paths:
            await self._shared.pools.require(pool)
        require_visible(self._state, *paths)
        return {
            path: sorted(disk["snapshots"])
            for path, disk in sorted(self._state.section("backup_snapshots").items())
            if disk["snapshots"] and self._pool_of(path) == pool and not is_hidden(self._state, path)
            if path in paths or not is_on_ceph(path)
        }

    async def has_room(self, pool: str) -> bool:
        """Return whether a pool may keep snapshots."""
        return has_room(await self._volumes.facts(pool))

    async def read_notes(self, path: str) -> bytes:
        """Return the notes of a disk."""
        disk: dict[str, Any] = self._state.section("backup_snapshots").get(path, {})
        return str(disk.get("notes", "")).encode()

    async def write_notes(self, path: str, notes: bytes) -> None:
        """Replace the notes of a disk."""
        await self._begin_change(path, needs_space=bool(notes))
        with self._state.edit("backup_snapshots") as disks:
            if path in disks:
                disks[path]["notes"] = notes.decode()

    def _pool_of(self, path: str) -> str:
        return os.path.dirname(path) if is_on_ceph(path) else str(self._state.section("thin_volumes").get(path, ""))

    async def _begin_change(self, path: str, *, needs_space: bool) -> None:
        await self._shared.begin_change((path,), needs_space=needs_space)
        if path not in self._state.section("volumes") or is_hidden(self._state, path):
            raise HostError("volume-lost", f"{path}: {os.strerror(errno.ENOENT)}")
