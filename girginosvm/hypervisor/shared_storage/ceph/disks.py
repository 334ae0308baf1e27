"""Changes the disks in pools on Ceph. Only a process whose address is in the log does that.

The address of qemu-img is not, so it writes to a scratch image, which that process then puts in place.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterator
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.sources import Rbd
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import images, scratch_images
from girginosvm.hypervisor.shared_storage.ceph.connection import PoolConnection
from girginosvm.hypervisor.shared_storage.ceph.process_client import PoolProcess

# Disks with which a pool is tried before it is in the log. No VM ever has one.
TRIAL_PREFIX: Final = "trial-"
WATCH_S: Final = 35.0  # Ceph takes a killed program for a watcher for 30 s
_POLL_S: Final = 0.25
_SECTOR_BYTES: Final = 512


def whole_sectors(size_bytes: int) -> int:
    """Round a size up, as QEMU does."""
    return -(-size_bytes // _SECTOR_BYTES) * _SECTOR_BYTES


class RbdDisks:
    """Takes the paths of disks. Raises HostError ``volume-lost`` for a missing one."""

    def __init__(self, connection: Callable[[str], PoolConnection]) -> None:
        self.connection = connection
        self._scratch_in_use: set[str] = set()
        self._cleaning: set[asyncio.Task[None]] = set()

    async def size(self, path: str) -> int:
        """Return the size of a disk in bytes."""
        return await self.connection(path).ask(images.size, Rbd(path).image)

    async def list_snapshots(self, path: str) -> list[str]:
        """Return the names of the snapshots of a disk."""
        return await self.connection(path).ask(images.list_snapshots, Rbd(path).image)

    async def prepare_change(self, paths: Collection[str]) -> None:
        """Do now what a change of these disks would have to wait for, so that a guest is paused only briefly."""
        for path in paths:
            await self._writer(path)

    async def grow(self, path: str, size_bytes: int) -> None:
        """Enlarge a disk, unless it is that large. A guest that has it open is not told."""
        await self._change(images.grow, path, whole_sectors(size_bytes))

    async def snapshot(self, paths: Collection[str], name: str) -> None:
        """Create a snapshot in all disks at once, since each waits for the monitors. It is not one instant."""
        changes = (self._change(images.create_snapshot, path, name) for path in paths)
        for result in await asyncio.gather(*changes, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result

    async def remove_snapshot(self, path: str, name: str) -> None:
        """Delete a snapshot, if it exists."""
        await self._change(images.remove_snapshots, path, name)

    async def remove_snapshots(self, path: str) -> None:
        """Delete all snapshots of a disk."""
        await self._change(images.remove_snapshots, path, None)

    async def revert(self, path: str, name: str) -> None:
        """Give a disk that no client has open the data of a snapshot. It does not shrink."""
        await _rewrite(await self._writer(path), images.revert, Rbd(path).image, name)

    async def remove(self, path: str) -> None:
        """Delete a disk that no client has open, if it exists."""
        if await self.connection(path).ask(images.size_if_present, Rbd(path).image) is not None:
            await self._remove(await self._writer(path), path)

    @contextlib.asynccontextmanager
    async def replacing(self, path: str) -> AsyncIterator[str]:
        """Yield the path of an empty image, which takes the place of a new disk when the block has succeeded."""
        async with self._twin(path) as (process, scratch):
            yield scratch.path
            await self._remove(process, path)
            if not await process.call(images.publish, scratch.image, Rbd(path).image, 0):
                raise name_taken(path)

    @contextlib.asynccontextmanager
    async def overwriting(self, path: str) -> AsyncIterator[str]:
        """Like ``replacing``, but the data is copied into the disk, which is never missing and keeps its snapshots."""
        async with self._twin(path) as (process, scratch):
            yield scratch.path
            await _rewrite(process, images.overwrite, Rbd(path).image, scratch.image)
            await process.call(images.purge, scratch.image)

    @contextlib.contextmanager
    def scratch(self, path: str, use: str = "part") -> Iterator[Rbd]:
        """Yield a name for a scratch image in the pool of ``path``. After an error, it is deleted in the background."""
        connection = self.connection(path)
        scratch = Rbd(f"{connection.path}/{scratch_images.new_name(connection.node, use)}")
        self._scratch_in_use.add(scratch.image)
        try:
            yield scratch
        except BaseException:
            cleaning = asyncio.create_task(self._discard(scratch))
            self._cleaning.add(cleaning)
            cleaning.add_done_callback(self._cleaning.discard)
            raise
        finally:
            self._scratch_in_use.discard(scratch.image)

    async def remove_unused(self, path: str) -> tuple[str, ...]:
        """Delete the unused scratch images and bases in the pool of ``path``, and return their paths."""
        connection, in_use = self.connection(path), set(self._scratch_in_use)
        found = await connection.ask(scratch_images.find_unused, connection.node, time.time())
        removed = []
        for name in sorted(set(found) - in_use - self._scratch_in_use):
            if await connection.process().call(scratch_images.remove_unused, name):
                removed.append(f"{connection.path}/{name}")
        return tuple(removed)

    async def close(self) -> None:
        """End the work in the background. The next agent finds what it has left."""
        for cleaning in self._cleaning:
            cleaning.cancel()
        await asyncio.gather(*self._cleaning, return_exceptions=True)

    async def _discard(self, scratch: Rbd) -> None:
        with contextlib.suppress(HostError):  # the next deletion of a disk tries again
            await self.connection(scratch.path).require_answer()
            await _wait_until_closed(self.connection(scratch.path).process(), scratch.image)
            await self.remove_unused(scratch.path)

    @contextlib.asynccontextmanager
    async def _twin(self, path: str) -> AsyncIterator[tuple[PoolProcess, Rbd]]:
        process = await self._writer(path)
        with self.scratch(path) as scratch:
            await process.call(images.create, scratch.image, await self.size(path))
            yield process, scratch

    async def _remove(self, process: PoolProcess, path: str) -> None:
        await _wait_until_closed(process, Rbd(path).image)
        with self.scratch(path) as scratch:
            await process.call(images.remove, Rbd(path).image, scratch.image)

    async def _change(self, function: Callable[..., None], path: str, *arguments: object) -> None:
        await (await self._writer(path)).call(function, Rbd(path).image, *arguments)

    async def _writer(self, path: str) -> PoolProcess:
        connection = self.connection(path)
        return connection.process() if Rbd(path).image.startswith(TRIAL_PREFIX) else await connection.recorded_process()


def name_taken(path: str) -> HostError:
    """Return the error for a disk that two nodes create at once."""
    return HostError("volume-failed", phrase("another node is creating the disk {path}; try again", path=path))


async def _wait_until_closed(process: PoolProcess, name: str) -> None:
    """Wait for the watch of a killed program to end. The operation that follows refuses one that stays."""
    deadline_s = time.monotonic() + WATCH_S
    while await process.call(images.other_watchers, name):
        if time.monotonic() >= deadline_s:
            return
        await asyncio.sleep(_POLL_S)


async def _rewrite(process: PoolProcess, function: Callable[..., None], name: str, source: str) -> None:
    """A cancellation kills the process, which would otherwise still write when the guest has started again."""
    await _wait_until_closed(process, name)
    try:
        await process.call(function, name, source)
    except asyncio.CancelledError:
        process.kill()
        raise
