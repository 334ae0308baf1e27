"""The part of the driver ``SharedPools`` for NFS."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
from collections import defaultdict
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import NfsSettings, SharedPoolSpec, SharedPoolState
from girginosvm.core.system.storage_threads import StorageFile, in_storage_thread, no_answer, stalled_pool_of
from girginosvm.hypervisor.shared_storage.nfs import export_files, locks, mount_table, mounting
from girginosvm.hypervisor.shared_storage.nfs.watch import MountWatch

_TIMEOUT_S: Final = 30
_LOCK_ANSWER_S: Final = 5
# Guests get these errors too. Others, such as a lack of file descriptors, may be faults of the agent alone.
_ERRORS_OF_MOUNT: Final = (errno.EIO, errno.ESTALE)


@contextlib.asynccontextmanager
async def _using(pool: str) -> AsyncIterator[None]:
    """Give a block a time limit, and trust its result only if the pool is mounted before and after it."""
    mount_table.require_mounted(pool)
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            yield
    except TimeoutError as error:
        raise no_answer(pool) from error
    except OSError as error:
        raise _failure(pool, error) from error
    mount_table.require_mounted(pool)


def _failure(pool: str, error: OSError) -> HostError:
    return HostError("pool-unavailable", f"{error.filename or pool}: {error.strerror}")


class NfsPools:
    """See ``SharedPools``. Mounts belong to the host: they outlive the agent, and are not below its root."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._specs: dict[str, SharedPoolSpec] = {}
        self._watches: dict[str, MountWatch] = {}
        self._turns: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._trials: dict[str, StorageFile] = {}
        self._lock_questions: dict[str, asyncio.Task[bool]] = {}
        self._failing: set[str] = set()  # the pools whose mount has failed, and has passed no probe since

    async def connect(self, spec: SharedPoolSpec) -> None:
        """See ``SharedPools``."""
        async with self._turns[spec.path]:
            await self._attach(spec)
        try:
            await self.probe(spec.path)
        except HostError as error:
            if error.code == "pool-unavailable" and isinstance(spec.settings, NfsSettings):
                await mounting.require_present_address(spec.settings, mount_table.mount_point(spec.path, spec.settings))
            raise

    async def _attach(self, spec: SharedPoolSpec) -> None:
        """A mount from before the start of this process is watched even if it hangs. A new one has to work."""
        assert isinstance(spec.settings, NfsSettings)
        point, old = mount_table.mount_point(spec.path, spec.settings), self._watches.get(spec.path)
        is_mounted = mount_table.options_of(point) is not None
        if is_mounted and self._specs.get(spec.path) == spec:
            return
        watch = MountWatch(spec.path, point, mount_table.source_of(spec.settings), spec.node)
        try:
            mount_table.record_owner(spec.node, self._root)
            if not is_mounted:
                if old is not None and old.point == point:
                    old.stop()
                mount_table.unlink(spec.path, point)
                await _mount(watch, spec.settings, spec.node)
            if old is not None:
                old.stop()
            self._specs[spec.path], self._watches[spec.path] = spec, watch
            watch.start()
            await _unmount(spec.path, keep=point)
        except OSError as error:
            raise _failure(spec.path, error) from error

    async def disconnect(self, path: str) -> None:
        """See ``SharedPools``."""
        async with self._turns[path]:
            for disk in [disk for disk in self._trials if os.path.dirname(disk) == path]:
                await self.close_trial(disk)
            self._specs.pop(path, None)
            if watch := self._watches.pop(path, None):
                watch.stop()
            if point := mount_table.link_target(path):
                mount_table.unlink(path, point)
            await _unmount(path)

    async def connected(self) -> tuple[str, ...]:
        """See ``SharedPools``."""
        mounted = mount_table.mount_points() if mount_table.is_owner(self._root) else {}
        return tuple(sorted({*self._specs, *mounted.values()}))

    async def probe(self, path: str) -> SharedPoolState:
        """See ``SharedPools``. An export is mounted again if it was unmounted, or if the server has made it anew."""
        turn = self._turns[path]
        if path in self._specs and not turn.locked():
            async with turn:
                if spec := self._specs.get(path):
                    await self._attach(spec)
        watch = self._watches.get(path)
        if watch is None or (options := mount_table.options_of(watch.point)) is None:
            raise mount_table.not_mounted(path)
        mounting.require_safe(watch.source, options)
        try:
            has_space = await watch.probe()
        except OSError as error:
            if error.errno in _ERRORS_OF_MOUNT:
                self._failing.add(path)
            if error.errno == errno.ESTALE and not turn.locked():
                async with turn:
                    await _unmount(path)
            raise HostError("pool-unavailable", f"{watch.source}: {error.strerror}") from error
        self._failing.discard(path)
        lease_s = mount_table.lease_s(watch.point)
        return SharedPoolState(identity="", health="ok", is_full=not has_space, lease_s=lease_s)

    async def serves_data(self, path: str) -> bool:
        """See ``SharedPools``. Guests use the same mount, and its watch counts the bytes that they get."""
        if (watch := self._watches.get(path)) is None or path in self._failing:
            return False
        return mount_table.options_of(watch.point) is not None and not stalled_pool_of(path)

    async def read_notes(self, path: str) -> dict[str, str]:
        """See ``SharedPools``."""
        async with _using(path):
            return await in_storage_thread(path, export_files.read_notes, Path(path))

    async def write_note(self, path: str, name: str, text: str | None) -> None:
        """See ``SharedPools``."""
        async with _using(path):
            await in_storage_thread(path, export_files.write_note, Path(path), name, text)

    async def is_locked(self, disk: str) -> bool:
        """See ``SharedPools``.

        A server that has delegated the file to a failed host answers only when that host's lease has ended. So a disk
        counts as locked until the answer has come."""

        def forget(task: asyncio.Task[bool]) -> None:
            del self._lock_questions[disk]
            if not task.cancelled():
                task.exception()

        async with _using(os.path.dirname(disk)):
            if (question := self._lock_questions.get(disk)) is None:
                question = asyncio.create_task(in_storage_thread(disk, locks.is_locked, disk))
                question.add_done_callback(forget)
                self._lock_questions[disk] = question
            await asyncio.wait({question}, timeout=_LOCK_ANSWER_S)
            return question.result() if question.done() else True

    async def open_trial(self, disk: str) -> str:
        """See ``SharedPools``."""
        await self.close_trial(disk)
        file = self._trials[disk] = StorageFile(disk)
        try:
            async with _using(os.path.dirname(disk)):
                await file.open(os.O_RDWR | os.O_NOFOLLOW)
                await file.call(lambda: locks.lock_as_guest(file.descriptor, disk))
        except BaseException:
            await self.close_trial(disk)
            raise
        return ""

    async def write_trial(self, disk: str) -> bool:
        """See ``SharedPools``."""
        async with _using(os.path.dirname(disk)):
            if (file := self._trials.get(disk)) is None:
                raise OSError(errno.EBADF, os.strerror(errno.EBADF), disk)
            return await file.call(lambda: locks.write_block(file.descriptor))

    async def close_trial(self, disk: str) -> None:
        """See ``SharedPools``."""
        if file := self._trials.pop(disk, None):
            with contextlib.suppress(TimeoutError):  # its thread still closes it
                async with asyncio.timeout(_LOCK_ANSWER_S):
                    await file.close()

    async def close(self) -> None:
        """End the work of this process. Guests keep their mounts."""
        for disk in list(self._trials):
            await self.close_trial(disk)
        for question in self._lock_questions.values():
            question.cancel()
        for watch in self._watches.values():
            watch.stop()


async def _mount(watch: MountWatch, settings: NfsSettings, node: str) -> None:
    """Mount an export and try it. One that cannot be used is not left mounted."""
    try:
        await mounting.mount(settings, watch.point, node)
        mounting.require_safe(watch.source, mount_table.options_of(watch.point) or frozenset())
        await watch.probe()
    except BaseException:
        watch.stop()
        await mounting.unmount(watch.point)
        raise


async def _unmount(pool: str, keep: Path | None = None) -> None:
    for point, path in mount_table.mount_points().items():
        if path == pool and point != keep:
            mount_table.unlink(pool, point)
            await mounting.unmount(point)
