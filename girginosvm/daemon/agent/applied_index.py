"""The newest log entry that this process knows to be applied, and waiting for newer ones."""

from __future__ import annotations

import asyncio

from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase


class AppliedIndex:
    """Follows the applied index of the Raft process. Requests wait here for an entry."""

    def __init__(self) -> None:
        self.index = 0
        self._advanced = asyncio.Condition()

    async def advance(self, index: int) -> None:
        """Record that everything up to ``index`` is applied, and wake up the waiting requests."""
        async with self._advanced:
            self.index = max(self.index, index)
            self._advanced.notify_all()

    async def wait_for(self, index: int, *, wait_s: float) -> None:
        """Wait until ``index`` is applied. Raises Unavailable ``index-not-reached`` after ``wait_s``."""
        try:
            async with asyncio.timeout(wait_s), self._advanced:
                await self._advanced.wait_for(lambda: self.index >= index)
        except TimeoutError as error:
            detail = phrase(
                "this node has applied log entry {index}; entry {other_index} did not arrive within {wait_s} s",
                index=self.index,
                other_index=index,
                wait_s=f"{wait_s:g}",
            )
            raise Unavailable("index-not-reached", detail, retry_after_s=1) from error

    async def wait_past(self, index: int) -> None:
        """Wait until an entry after ``index`` is applied."""
        async with self._advanced:
            await self._advanced.wait_for(lambda: self.index > index)
