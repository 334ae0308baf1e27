"""Lets the changes of operators go before the requests of tenants, which share the event loop with them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Final

# An ordinary change takes less. One that takes longer waits for something, and needs no free event loop.
MAX_WAIT_S: Final = 0.02


class RightOfWay:
    """A change returns to the event loop several times, and would otherwise queue behind tenants each time."""

    def __init__(self) -> None:
        self._latest: asyncio.Event | None = None
        self._ends_at_s = 0.0

    @contextlib.contextmanager
    def take(self) -> Iterator[None]:
        """Hold tenants back during the block, but only at its beginning."""
        done = self._latest = asyncio.Event()
        self._ends_at_s = asyncio.get_running_loop().time() + MAX_WAIT_S
        try:
            yield
        finally:
            done.set()

    async def give(self) -> None:
        """Wait for the latest change of an operator. Those that begin meanwhile do not make the wait longer."""
        if self._latest and not self._latest.is_set() and asyncio.get_running_loop().time() < self._ends_at_s:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout_at(self._ends_at_s):
                    await self._latest.wait()
