"""The ``SnapshotStore`` of pools on Ceph. The notes are in the image, so they follow a migration and a failover."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Final

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.sources import Rbd
from girginosvm.hypervisor.backup.snapshots.store import (
    POOL_IS_FULL,
    SNAPSHOT_IS_GONE,
    Comparison,
    Snapshot,
    has_room,
)
from girginosvm.hypervisor.shared_storage.ceph import backup_snapshots, causes, status
from girginosvm.hypervisor.shared_storage.ceph.connection import PoolConnection

_CHANGE_S: Final = 90.0  # the lock of a killed QEMU can be taken after 30 s
_PART_BYTES: Final = 16 * GIB  # compared in one call, which asks about each of its objects


class CephSnapshots:
    """See ``SnapshotStore`` for all methods."""

    def __init__(self, connection: Callable[[str], PoolConnection]) -> None:
        self._connection = connection

    async def take(self, path: str, name: str, older: Snapshot | None) -> Comparison:
        """Make and compare a snapshot."""
        if not await self.has_room(Rbd(path).pool):
            return Comparison(problem=POOL_IS_FULL)
        number, size_bytes = await self._change(backup_snapshots.create, path, name)
        snapshot = Snapshot(name, str(number))
        if older is None:
            return Comparison(snapshot)
        changed: list[ByteRange] = []
        pair = ((older.name, int(older.identity)), (name, number))
        for offset in range(0, size_bytes, _PART_BYTES):
            part = (offset, min(_PART_BYTES, size_bytes - offset))
            try:
                found = await self._connection(path).ask(backup_snapshots.differences, Rbd(path).image, *pair, *part)
            except HostError as error:
                return Comparison(snapshot, problem=f"the storage has not compared its snapshots: {error.detail}")
            if found is None:
                return Comparison(snapshot, problem=SNAPSHOT_IS_GONE)
            changed += found
        return Comparison(snapshot, tuple(changed))

    async def remove(self, path: str, name: str) -> None:
        """Delete a snapshot."""
        await self._change(backup_snapshots.remove, path, name)

    async def survey(self, pool: str, paths: Collection[str]) -> dict[str, list[str]]:
        """Return the snapshots of these disks. All others are those of other nodes."""
        if not paths:
            return {}
        found = await self._connection(pool).ask(backup_snapshots.survey, [Rbd(path).image for path in paths])
        return {f"{pool}/{image}": names for image, names in found.items()}

    async def has_room(self, pool: str) -> bool:
        """Without a manager, Ceph tells only whether a pool is full."""
        try:
            return has_room(await self._connection(pool).ask(status.capacity, pool))
        except HostError as error:
            if error.code != "pool-unreadable":
                raise
        return not (await self._connection(pool).ask(status.state)).is_full

    async def read_notes(self, path: str) -> bytes:
        """Return the notes of a disk."""
        return (await self._connection(path).ask(backup_snapshots.read_notes, Rbd(path).image)).encode()

    async def write_notes(self, path: str, notes: bytes) -> None:
        """Replace the notes of a disk."""
        await self._change(backup_snapshots.write_notes, path, notes.decode())

    async def _change[ResultT](self, function: Callable[..., ResultT], path: str, text: str) -> ResultT:
        connection = self._connection(path)
        try:
            async with asyncio.timeout(_CHANGE_S):
                return await (await connection.recorded_process()).call(function, Rbd(path).image, text)
        except TimeoutError as error:
            raise causes.no_answer(connection.login.settings) from error
