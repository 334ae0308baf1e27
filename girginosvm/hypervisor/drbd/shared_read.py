"""Lets tasks that need the same facts at the same time share one read."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable


class SharedRead[T]:
    """Call it instead of ``read``. Callers may get the same object, so they must not change it.

    Nothing is cached: a caller only gets the result of a read that began after its call, so it sees its own changes.
    """

    def __init__(self, read: Callable[[], Awaitable[T]]) -> None:
        self._read = read
        self._lock = asyncio.Lock()
        self._begun = 0
        self._last: tuple[int, T] | None = None  # the number of a read, and its result

    async def __call__(self) -> T:
        """Return the result. If the read of another caller fails or is cancelled, this one reads itself."""
        begun_before = self._begun
        await asyncio.sleep(0)  # the other tasks of this round ask, too
        async with self._lock:
            if self._last is None or self._last[0] <= begun_before:
                self._begun += 1
                self._last = self._begun, await self._read()
            return self._last[1]
