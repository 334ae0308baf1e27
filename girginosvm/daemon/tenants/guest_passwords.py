"""Limits how many passwords for new systems tenants can have hashed, since each takes a quarter of a second."""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase

PER_CUSTOMER: Final = 10
IN_ALL: Final = 60
_WINDOW_MS: Final = 60_000


class GuestPasswordLimit:
    """Admits ``PER_CUSTOMER`` and ``IN_ALL`` requests in any minute on this node, and runs one at a time."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._admitted: deque[tuple[int, str]] = deque()  # time and customer
        self._running = asyncio.Lock()

    @asynccontextmanager
    async def turn(self, customer: str) -> AsyncIterator[None]:
        """Wait until no other such request runs. Raises Unavailable ``too-many`` at once if a limit is reached."""
        now_ms = self._clock.monotonic_ms()
        while self._admitted and self._admitted[0][0] <= now_ms - _WINDOW_MS:
            self._admitted.popleft()
        own = [at_ms for at_ms, each in self._admitted if each == customer]
        if len(own) >= PER_CUSTOMER or len(self._admitted) >= IN_ALL:
            oldest_ms = own[0] if len(own) >= PER_CUSTOMER else self._admitted[0][0]
            detail = phrase("too many passwords were set within a minute; try again shortly, or use only SSH keys")
            raise Unavailable("too-many", detail, retry_after_s=math.ceil((oldest_ms + _WINDOW_MS - now_ms) / 1000))
        self._admitted.append((now_ms, customer))
        async with self._running:
            yield
