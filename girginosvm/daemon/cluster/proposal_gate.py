"""Stops the changes of a node's database while it joins another cluster, which would not get them."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from girginosvm.core.errors import Unavailable
from girginosvm.core.texts.phrases import phrase


class ProposalGate:
    """All commands of users and of reconcilers pass it on their way to ``propose``."""

    def __init__(self, propose: Callable[[bytes], Awaitable[bytes]]) -> None:
        self._propose = propose
        self._is_open = True
        self._pending = 0
        self._idle = asyncio.Event()
        self._idle.set()

    @property
    def is_open(self) -> bool:
        """Whether commands may pass."""
        return self._is_open

    async def propose(self, command: bytes) -> bytes:
        """Propose a command. Raises Unavailable ``joining`` while the gate is closed."""
        if not self._is_open:
            raise Unavailable("joining", phrase("this node is joining another cluster"), retry_after_s=5)
        self._pending += 1
        self._idle.clear()
        try:
            return await self._propose(command)
        finally:
            self._pending -= 1
            if not self._pending:
                self._idle.set()

    def close(self) -> None:
        """Refuse further commands."""
        self._is_open = False

    async def wait_until_idle(self) -> None:
        """Wait for the results of the commands that have passed."""
        await self._idle.wait()

    def open(self) -> None:
        """Let commands pass again."""
        self._is_open = True
