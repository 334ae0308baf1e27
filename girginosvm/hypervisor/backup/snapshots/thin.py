"""The ``SnapshotStore`` of thin pools of LVM.

A snapshot is read-only and never active. dm-thin writes to no block that two volumes share, so two snapshots have the
same data wherever they have the same block. That also holds if a revert has replaced the disk between them.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, replace_file
from girginosvm.hypervisor.backup.snapshots import thin_delta
from girginosvm.hypervisor.backup.snapshots.store import (
    MAX_USED_PERCENT,
    POOL_IS_FULL,
    SNAPSHOT_IS_GONE,
    Comparison,
    Snapshot,
)
from girginosvm.hypervisor.storage import lvm

_NOTES: Final = ".json"


class ThinSnapshots:
    """See ``SnapshotStore`` for all methods. ``directory`` has a file of notes for each disk, and outlasts a boot."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    async def take(self, path: str, name: str, older: Snapshot | None) -> Comparison:
        """Make and compare a snapshot."""
        volumes = await _volumes_beside(path)
        if path not in volumes or not volumes[path].thin_pool:
            raise HostError("snapshot-unsupported", f"{path} is not in a thin pool")
        lvm.require_ours(volumes[path])
        pool = volumes[f"/dev/{volumes[path].vg_name}/{volumes[path].thin_pool}"]
        if not _has_room(pool):
            return Comparison(problem=POOL_IS_FULL)
        await thin_delta.require_program()
        try:  # QEMU writes through the page cache of the device
            await asyncio.to_thread(fsync_path, Path(path))
        except OSError as error:
            raise disk_error("volume-failed", path, error) from error
        await lvm.create_backup_snapshot(path, name)
        problem = ""
        if older is not None:
            try:
                return await self._compare(pool, path, name, older)
            except HostError as error:
                problem = f"the storage has not compared its snapshots: {error.detail}"
        new = _snapshot_of(path, name, (await _volumes_beside(path)).values())
        return Comparison(Snapshot(name, new.lv_uuid) if new else None, problem=problem)

    async def _compare(self, pool: lvm.LogicalVolume, path: str, name: str, older: Snapshot) -> Comparison:
        """LVM gives the number of a deleted volume to a new one, so the numbers are read after the metadata is held."""
        metadata = thin_delta.PoolMetadata(pool, self._directory)
        async with metadata.reserved():
            volumes = [each for each in (await _volumes_beside(path)).values() if each.thin_pool == pool.lv_name]
            old, new = _snapshot_of(path, older.name, volumes), _snapshot_of(path, name, volumes)
            snapshot = Snapshot(name, new.lv_uuid) if new else None
            if old is None or new is None or old.lv_uuid != older.identity or not old.is_read_only:
                return Comparison(snapshot, problem=SNAPSHOT_IS_GONE)
            return Comparison(snapshot, await metadata.differences(old, new))

    async def remove(self, path: str, name: str) -> None:
        """Delete a snapshot."""
        if snapshot := _snapshot_of(path, name, (await _volumes_beside(path)).values()):
            await lvm.remove(snapshot)

    async def survey(self, pool: str, paths: Collection[str]) -> dict[str, list[str]]:
        """Return all snapshots in a pool. This also clears away what a crash or the deletion of a disk has left."""
        volumes = await _volumes_beside(pool)
        if pool not in volumes:
            if paths:  # it is locked or away, and may come back with snapshots
                raise lvm.missing_thin_pool(*lvm_names(pool))
            return {}
        noted = {self._notes(each.backup_of[0]) for each in volumes.values() if each.backup_of}
        for file in set(path_checks.glob(self._directory / lvm_names(pool)[0], f"*{_NOTES}")) - noted:
            file.unlink(missing_ok=True)
        with contextlib.suppress(HostError):  # the next comparison tries again
            await thin_delta.PoolMetadata(volumes[pool], self._directory).release_leftover()
        found: dict[str, list[str]] = {}
        for each in volumes.values():
            if each.backup_of and each.thin_pool == volumes[pool].lv_name:
                found.setdefault(each.backup_of[0], []).append(each.backup_of[1])
        return found

    async def has_room(self, pool: str) -> bool:
        """Return whether data and metadata have room."""
        found = await lvm.find_volume(pool)
        return found is None or _has_room(found)

    async def read_notes(self, path: str) -> bytes:
        """Return the notes of a disk."""
        try:
            return await asyncio.to_thread(self._notes(path).read_bytes)
        except OSError:
            return b""

    async def write_notes(self, path: str, notes: bytes) -> None:
        """Replace the notes of a disk."""
        file = self._notes(path)

        def write() -> None:
            if notes:
                file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                replace_file(file, notes, failpoint_name="disk_exports.notes")
            else:
                file.unlink(missing_ok=True)

        try:
            await asyncio.to_thread(write)
        except OSError as error:
            raise disk_error("directory-refused", str(file), error) from error

    def _notes(self, path: str) -> Path:
        group, name = lvm_names(path)
        return self._directory / group / f"{name}{_NOTES}"


async def _volumes_beside(path: str) -> dict[str, lvm.LogicalVolume]:
    return {volume.path: volume for volume in await lvm.list_volumes(lvm_names(path)[0])}


def _snapshot_of(path: str, name: str, volumes: Iterable[lvm.LogicalVolume]) -> lvm.LogicalVolume | None:
    return next((volume for volume in volumes if volume.backup_of == (path, name)), None)


def _has_room(pool: lvm.LogicalVolume) -> bool:
    """The volume group, too, can list only so many volumes."""
    percents = (float(pool.data_percent or 0), float(pool.metadata_percent or 0), pool.group_metadata_percent)
    return max(percents) <= MAX_USED_PERCENT
