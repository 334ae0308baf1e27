"""What one agent knows about its access to one LUN, and the work that relies on that access."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from girginosvm.core.action import Command
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.storage.lun import wwid_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.lun_access.records import open_admission
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.shared_pool.records import SharedPool, shared_pool_at
from girginosvm.state.reader import Reader

# Callers wait so long for an admission, counted from its last step, or from when the need was noticed.
ADMISSION_WAIT_MS: Final = 10_000
_LOOK_AGAIN_S: Final = 1.0


class Signal:
    """Wakes all who wait. Take ``next`` before you read what it announces, so that no change is missed."""

    def __init__(self) -> None:
        self.next = asyncio.Event()

    def send(self) -> None:
        """Announce a change."""
        event, self.next = self.next, asyncio.Event()
        event.set()


async def wait_for(event: asyncio.Event, seconds: float = _LOOK_AGAIN_S) -> None:
    """Return when the event is set, or after this time."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()


class LunAccess:
    """Only the watch of the LUN changes ``is_admitted``. It says that the gate is open; the array may refuse anyway."""

    def __init__(self, context: NodeContext, path: str) -> None:
        self.context, self.path, self.wwid, self.luns = context, path, wwid_of(path), context.host.luns
        self.is_admitted = False
        self.problem: Problem | None = None  # why it is not admitted
        self.changes = Signal()  # of this object, and of the rows of the pool
        self.look = Signal()  # asks the watch to check the access now
        self.wanted_checks = self.done_checks = 0  # of all paths, for guests that an I/O error has paused
        self._lost_at_ms = self._progress_ms = context.clock.monotonic_ms()
        self._blocks: set[asyncio.Timeout] = set()

    async def read[T](self, fetch: Callable[[Reader, SharedPool], T]) -> T:
        """Return what ``fetch`` reads about the pool. Raises HostError if the cluster has no such pool."""
        return await self.context.read(partial(self._read, fetch=fetch))

    def _read[T](self, reader: Reader, fetch: Callable[[Reader, SharedPool], T]) -> T:
        if (pool := shared_pool_at(reader, self.path)) is None:
            raise HostError("pool-unavailable", phrase("{path} is not a storage pool of this cluster", path=self.path))
        return fetch(reader, pool)

    async def pool(self) -> SharedPool:
        """Return the row of the pool."""
        return await self.read(lambda _, pool: pool)

    async def propose(self, command: Command) -> Any:
        """Return the answer to an entry of this node. Raises HostError, as drivers do, if the log does not take it."""
        try:
            result = await self.context.propose(command)
        except Problem as problem:
            raise HostError(problem.code, problem.cause, hint=problem.hint_message or problem.hint) from problem
        return getattr(result, "value", result)

    @property
    def key_file(self) -> Path:
        """Has the key with which this host has opened its gate, until the host registers again or boots."""
        return self.context.settings.runtime_path("lun", f"{self.wwid}.key")

    def set_admitted(self) -> None:
        """Let work begin."""
        if not self.is_admitted:
            self.is_admitted, self.problem = True, None
            self.changes.send()
            self.context.hurry("lun_access")  # a fence may be waiting

    def withdraw(self, problem: Problem | None = None) -> None:
        """Let no further work begin. Without a problem, an admission follows at once."""
        if self.is_admitted:
            self.expect_admission()
        self.is_admitted, self.problem = False, problem or self.problem
        self.changes.send()

    def expect_admission(self) -> None:
        """Let callers wait for the next admission, since what has prevented it is gone."""
        self._lost_at_ms, self.problem = self.context.clock.monotonic_ms(), None

    def note_progress(self) -> None:
        """Let callers wait for the next step of a claim or an admission. An attempt after a failed one does not."""
        if not self.is_admitted and (self.problem is None or self.problem.code == "pool-unclaimed"):
            self._progress_ms = self.context.clock.monotonic_ms()

    def time_left_s(self, deadline_ms: int) -> float:
        """Return how much longer a caller waits. Raises HostError after its deadline, unless the work goes on."""
        left_ms = max(deadline_ms, self._progress_ms + ADMISSION_WAIT_MS) - self.context.clock.monotonic_ms()
        if left_ms <= 0:
            raise self.not_admitted()
        return left_ms / 1000

    async def wait_for_admission(self) -> str:
        """Return the address of this node's admission. Raises HostError with the cause if it has none in time."""
        node, clock = self.context.node, self.context.clock
        latest_ms = clock.monotonic_ms() + ADMISSION_WAIT_MS
        while True:
            change = self.changes.next
            if self.is_admitted and (admission := await self.read(lambda db, pool: open_admission(db, pool, node))):
                if self.is_admitted:
                    return admission
            elif self.is_admitted:
                self.look.send()
            deadline_ms = latest_ms if self.is_admitted else min(latest_ms, self._lost_at_ms + ADMISSION_WAIT_MS)
            await wait_for(change, self.time_left_s(deadline_ms))

    def not_admitted(self) -> HostError:
        """Return the error for work that cannot use the LUN now."""
        reason = self.problem.cause if self.problem else phrase("its admission has not ended yet")
        detail = phrase("this node is not admitted to LUN {wwid}: {reason}", wwid=self.wwid, reason=reason)
        return HostError("pool-unavailable", detail)

    @contextlib.asynccontextmanager
    async def block(self) -> AsyncIterator[str]:
        """Run work under one admission, whose address it gets. The next admission ends it with HostError."""
        admission = await self.wait_for_admission()
        try:
            async with asyncio.timeout(None) as limit:
                self._blocks.add(limit)
                yield admission
        except TimeoutError:
            if not limit.expired():
                raise
            raise self.not_admitted() from None
        finally:
            self._blocks.discard(limit)
            if not self.is_admitted:
                self.changes.send()

    async def end_blocks(self) -> None:
        """Return when no work of an earlier admission runs. It would go on behind the open gate, without its rows."""
        for limit in self._blocks:
            if not limit.expired():
                limit.reschedule(0)
        while self._blocks:
            await self.changes.next.wait()
