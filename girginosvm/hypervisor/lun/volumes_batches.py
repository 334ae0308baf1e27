"""Lets the calls that arrive together share one command of LVM, as the VMs of a failover do."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection


class Batches[ResultT]:
    """Runs one command at a time, for the items of all callers that have waited. None gets the answer of a command that
    began before its call, so each sees all changes that had ended by then."""

    def __init__(self, command: Callable[[Collection[str]], Awaitable[ResultT]]) -> None:
        self._command = command
        self._lock = asyncio.Lock()
        self._next: tuple[set[str], asyncio.Task[ResultT]] | None = None

    def add(self, items: Collection[str] = ()) -> asyncio.Task[ResultT]:
        """Return the command that will have these items. Other callers share it, so it must not be cancelled."""
        if self._next is None:
            gathered: set[str] = set()
            task = asyncio.create_task(self._run(gathered))
            task.add_done_callback(lambda done: done.cancelled() or done.exception())  # all callers may have left
            self._next = (gathered, task)
        self._next[0].update(items)
        return self._next[1]

    async def _run(self, items: set[str]) -> ResultT:
        async with self._lock:
            self._next = None
            return await self._command(sorted(items))
