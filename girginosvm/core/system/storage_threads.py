"""Keeps a shared pool that hangs from holding up this process (``docs/adr/0100-nfs-and-storage-that-hangs.md``).

A system call for a file on NFS returns when the server does, which may be never. So it runs neither in the event loop
nor in one of the few threads of ``asyncio.to_thread``. A pool is *stalled* from a probe without an answer to the next
answer.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import threading
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import NFS_DIRECTORY
from girginosvm.core.system.threads import finish_in_thread, in_own_thread
from girginosvm.core.texts.phrases import phrase

# An NFS pool is stalled when its server has neither answered a question nor served data for this time.
STALLED_AFTER_S: Final = 10
_CHECK_S: Final = 0.5
_stalled: Final[set[str]] = set()


def set_stalled(pool: str, is_stalled: bool) -> None:
    """Note whether the shared pool with this path has left its last probe unanswered."""
    (_stalled.add if is_stalled else _stalled.discard)(pool)


def is_any_stalled() -> bool:
    """Return whether this process knows of a stalled pool."""
    return bool(_stalled)


def stalled_pool_of(path: str | os.PathLike[str]) -> str | None:
    """Return the stalled pool that has this path, or None. Any thread may ask."""
    return next((pool for pool in tuple(_stalled) if f"{path}/".startswith(f"{pool}/")), None)


def no_answer(pool: str) -> HostError:
    """Return the error for work that needs a stalled pool."""
    return HostError("pool-unavailable", phrase("{path} does not answer", path=pool))


def is_remote_file(path: str | os.PathLike[str]) -> bool:
    """Return whether a system call for this path waits for the server of a shared pool."""
    return os.fspath(path).startswith(f"{NFS_DIRECTORY}/")


def real_path(path: str) -> str:
    """Return a path without symbolic links. A disk of a shared pool has none, so its server is not asked."""
    return path if is_remote_file(path) or not os.path.isabs(path) else os.path.realpath(path)


async def in_storage_thread[**P, T](
    path: str | os.PathLike[str], work: Callable[P, T], /, *arguments: P.args, **options: P.kwargs
) -> T:
    """Like ``asyncio.to_thread``, for work on ``path``.

    Raises HostError ``pool-unavailable`` as soon as its pool is stalled. Work that has begun may still end later."""
    if not is_remote_file(path):
        return await asyncio.to_thread(work, *arguments, **options)
    if pool := stalled_pool_of(path):
        raise no_answer(pool)
    answer = in_own_thread(partial(work, *arguments, **options), "storage")
    try:
        return await _unless_stalled(path, answer)
    finally:
        answer.cancel()


async def _unless_stalled[T](path: str | os.PathLike[str], answer: asyncio.Future[T]) -> T:
    """A late answer is refused too: the files of a stalled pool seem to be missing."""
    while True:
        await asyncio.wait({answer}, timeout=_CHECK_S)
        if pool := stalled_pool_of(path):
            raise no_answer(pool)
        if answer.done():
            return answer.result()


def wait_until_harmless(disk: str) -> None:
    """Block until the server of a disk on NFS has answered, or the agent has taken the path of its pool away."""
    pool = os.path.dirname(disk)

    def ask() -> None:
        with contextlib.suppress(OSError):
            os.statvfs(pool)

    question = threading.Thread(target=ask, name="storage", daemon=True)
    question.start()
    for _ in range(STALLED_AFTER_S + 5):
        question.join(1)
        if not question.is_alive() or not os.path.islink(pool):
            return


class StorageFile:
    """An open file of a pool. It is closed only after the work on it, since another file gets its descriptor."""

    def __init__(self, path: str) -> None:
        self.descriptor = -1
        self._path = path
        self._turn = threading.Lock()
        self._is_closed = False

    async def open(self, flags: int) -> None:
        """Open it; a new file is for root only. Call ``close`` also after an error.

        Writes to NFS go past the cache: each new child process would flush it, while the event loop waits."""
        is_direct = is_remote_file(self._path) and flags & os.O_ACCMODE != os.O_RDONLY

        def open_file() -> None:
            self.descriptor = os.open(self._path, flags | (os.O_DIRECT if is_direct else 0), 0o600)

        await self.call(open_file)

    async def call[T](self, work: Callable[[], T]) -> T:
        """Run work that uses the descriptor. Raises as ``in_storage_thread`` does."""

        def run() -> T:
            with self._turn:
                if self._is_closed:
                    raise no_answer(self._path)
                return work()

        return await (in_storage_thread(self._path, run) if is_remote_file(self._path) else finish_in_thread(run))

    async def close(self) -> None:
        """Close it. In a stalled pool that happens when the server is back."""

        def close_file() -> None:
            with self._turn:
                if self.descriptor >= 0:
                    with contextlib.suppress(OSError):  # writers have flushed it
                        os.close(self.descriptor)

        if self._is_closed:
            return
        self._is_closed = True
        if not is_remote_file(self._path):
            close_file()
            return
        with contextlib.suppress(HostError):
            await _unless_stalled(self._path, in_own_thread(close_file, "storage"))


@contextlib.asynccontextmanager
async def open_in_storage(path: str, flags: int = os.O_RDONLY) -> AsyncIterator[StorageFile]:
    """Open a file or device of any pool. Raises OSError, or as ``in_storage_thread`` does."""
    file = StorageFile(path)
    try:
        await file.open(flags)
        yield file
    finally:
        await file.close()
