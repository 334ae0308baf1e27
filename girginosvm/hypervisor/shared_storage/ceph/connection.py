"""The connection of the agent to one pool on Ceph: its time limits, and the replacement of its process."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import RecordClients
from girginosvm.hypervisor.shared_storage.ceph import causes, status
from girginosvm.hypervisor.shared_storage.ceph.pool_process import Login
from girginosvm.hypervisor.shared_storage.ceph.process_client import PoolProcess

ANSWER_S: Final = 15.0  # for a simple question, with the start of the process
_LONG_ANSWER_S: Final = 120.0
_RETURN_S: Final = 0.5  # how long a call waits for a pool that has not answered the last time


class PoolConnection:
    """Starts a process when one is needed. ``node`` is the ID of this node."""

    def __init__(self, path: str, node: str, login: Login, record: RecordClients) -> None:
        self.path, self.node, self.login = path, node, login
        self._record = record
        self._process: PoolProcess | None = None
        self._is_closed = False
        self._recording = asyncio.Lock()
        self._failure: HostError | None = None
        self._check: asyncio.Task[None] | None = None

    def process(self) -> PoolProcess:
        """Return the present process, for work that changes no disk."""
        if self._process is None or self._process.has_ended:
            self._process = PoolProcess(self.login)
            if self._is_closed:
                self._process.kill()
        return self._process

    async def recorded_process(self) -> PoolProcess:
        """Return a process whose address is in the log, so that a takeover ends its work on a disk.

        All steps of one change must use the same process: its successor has not been fenced."""
        await self.require_answer()
        async with self._recording:
            process = self.process()
            if not process.is_recorded:
                await self._record("", {self.path: (await process.call(status.own_address),)})
                process.is_recorded = True
        return process

    async def ask[ResultT](self, function: Callable[..., ResultT], *arguments: object) -> ResultT:
        """Like ``ask_now``, but fail soon while the pool does not answer, and else allow for a long answer."""
        await self.require_answer()
        return await self.ask_now(function, *arguments, timeout_s=_LONG_ANSWER_S)

    async def ask_now[ResultT](
        self, function: Callable[..., ResultT], *arguments: object, timeout_s: float = 0
    ) -> ResultT:
        """Run an operation that changes no disk. A new process repeats it if the present one has been fenced."""
        process = self.process()
        try:
            async with asyncio.timeout(timeout_s or ANSWER_S):
                try:
                    return await process.call(function, *arguments)
                except HostError:
                    if not process.was_fenced:
                        raise
                return await self.process().call(function, *arguments)
        except TimeoutError as error:
            self._failure = causes.no_answer(self.login.settings)
            raise causes.no_answer(self.login.settings) from error

    async def require_answer(self) -> None:
        """Raise HostError unless an OSD answers. All callers share one question, so none pile up in an outage."""
        if self._check is None or self._check.done():
            self._check = asyncio.create_task(self._ask_osd())
        await asyncio.wait([self._check], timeout=_RETURN_S if self._failure else None)
        if failure := self._failure:
            raise HostError(failure.code, failure.detail_message or failure.detail)

    def note_answer(self) -> None:
        """Let calls wait for the pool again."""
        self._failure = None

    async def close(self) -> None:
        """End the process. All further calls fail."""
        self._is_closed = True
        if self._process is not None:
            await self._process.close()
        if self._check is not None:
            await asyncio.wait([self._check])

    async def _ask_osd(self) -> None:
        try:
            await self.ask_now(status.own_address)
            self.note_answer()
        except HostError as error:
            self._failure = error
