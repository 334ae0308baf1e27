"""Takes part in the comparisons of the databases, and starts them while this node leads.

Only the thread that applies entries knows the moment at which the database is exactly at the entry that starts a
comparison. It opens a read transaction then, and continues. Another thread computes the digests in that transaction.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.clock import Clock
from girginosvm.core.errors import Problem
from girginosvm.core.logger import Logger
from girginosvm.features.administration.cluster import verdicts
from girginosvm.features.administration.cluster.comparison_commands import (
    MAX_NAME_LENGTH,
    ReportDigests,
    StartComparison,
)
from girginosvm.raft.status import Status
from girginosvm.state.fingerprint import HeldState
from girginosvm.state.reader import ReaderPool
from girginosvm.state.sqlite import SqliteError
from girginosvm.state.state_machine import SqliteStateMachine

_CHECK_INTERVAL_S: Final = 1.0
# As leader, a node looks this often whether a comparison is due. So it starts none while the hosts are still booting.
_DUE_CHECK_MS: Final = 300_000


class DatabaseComparer:
    """Reports the digests of this member. Create it before the state machine applies entries in a thread."""

    def __init__(
        self,
        state_machine: SqliteStateMachine,
        database: Path,
        member: str,
        clock: Clock,
        log: Logger,
        *,
        status: Callable[[], Status],
        propose: Callable[[Command], Awaitable[None]],
    ) -> None:
        self._database, self._member, self._clock, self._log = database, member, clock, log
        self._status, self._propose = status, propose
        self._readers = ReaderPool(database, state_machine.later_tables, count=1)
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="compare")
        # The apply thread replaces this as a whole.
        self._newest: tuple[HeldState, Future[dict[str, str]]] | None = None
        self._finished_index = 0
        self._due_check_ms = clock.monotonic_ms() + _DUE_CHECK_MS
        state_machine.on_commit = self._on_commit

    def _on_commit(self, tables: tuple[str, ...]) -> None:
        """Hold the present state if the entry has started a comparison. The apply thread calls this."""
        if "comparison" not in tables:
            return
        self._cancel()
        try:
            state = HeldState(self._database)
            self._newest = state, self._thread.submit(state.digests)
        except (SqliteError, OSError, RuntimeError) as error:  # RuntimeError: no thread can be started
            self._log.warning("comparison.failed", error=repr(error))

    async def run(self) -> None:
        """Check once a second until cancelled."""
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            try:
                with contextlib.suppress(Problem):  # for example without a leader; a later check is the retry
                    await self.check()
            except Exception as error:  # must not stop the Raft process
                self._log.warning("comparison.failed", error=repr(error))

    async def check(self) -> None:
        """Report digests that are ready, and start a comparison if one is due."""
        if self._newest is not None:
            await self._report(*self._newest)
        now_ms = self._clock.monotonic_ms()
        if now_ms < self._due_check_ms:
            return
        self._due_check_ms = now_ms + _DUE_CHECK_MS
        is_leader = self._status().role == "leader"
        if is_leader and await self._readers.read(lambda reader: verdicts.is_due(reader, reader.log_time_ms)):
            await self._propose(StartComparison())

    async def _report(self, state: HeldState, digests: Future[dict[str, str]]) -> None:
        if state.index == self._finished_index or not digests.done():
            return
        if error := digests.exception():
            self._log.warning("comparison.failed", index=state.index, error=repr(error))
        else:
            tables = {name[:MAX_NAME_LENGTH]: digest for name, digest in digests.result().items()}
            await self._propose(ReportDigests(member=self._member, index=state.index, tables=tables))
        self._finished_index = state.index

    def _cancel(self) -> None:
        if self._newest is not None:
            self._newest[0].cancel()

    def close(self) -> None:
        """End the thread and close the connections. Call this when no more entries are applied."""
        self._cancel()
        self._thread.shutdown()
        self._readers.close()
