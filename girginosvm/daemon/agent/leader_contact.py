"""How long ago this node last had contact with a leader. Its data may be that old."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS
from girginosvm.raft.status import Status, has_all_connections, has_leader

OUTDATED_AFTER_MS: Final = 60_000  # from then on, tokens and users may have been revoked without this node knowing
CACHE_MS: Final = 200
_STATUS_TIMEOUT_S: Final = 1.0
_MAX_WAIT_S: Final = 0.2


class LeaderContact:
    """Tracks the last contact with a leader.

    Asks the Raft process for its status at most every 200 ms, however many reads there are. If it does not answer, the
    age keeps growing from the last known contact, and reads do not wait for it.
    """

    def __init__(self, status: Callable[[], Awaitable[Status]], clock: Clock) -> None:
        self._status = status
        self._clock = clock
        self._started_ms = clock.monotonic_ms()
        self._requested_ms: int | None = None
        self._last_contact_ms: int | None = None
        self._is_halted = False
        self._refresh_task: asyncio.Task[None] | None = None

    async def age_ms(self) -> int | None:
        """Return the time since the last contact; about 0 on the leader.

        None if there was no contact since the Raft process started.
        """
        now_ms = self._clock.monotonic_ms()
        if self._refresh_task is None and (self._requested_ms is None or now_ms - self._requested_ms >= CACHE_MS):
            self._requested_ms = now_ms
            self._refresh_task = asyncio.create_task(self._refresh(now_ms))
        if self._refresh_task is not None and now_ms - (self._requested_ms or 0) < CACHE_MS:
            await asyncio.wait({self._refresh_task}, timeout=_MAX_WAIT_S)
        if self._last_contact_ms is None:
            return None
        return max(0, self._clock.monotonic_ms() - self._last_contact_ms)

    async def is_isolated(self) -> bool:
        """Whether there was no contact for so long that changes on other nodes do not reach this one."""
        age_ms = await self.age_ms()
        return age_ms is None or age_ms >= UNREACHABLE_AFTER_MS

    async def is_cut_off(self) -> bool:
        """Whether the cluster's changes do not reach the database: this node is isolated, or applies no entries."""
        return await self.is_isolated() or self._is_halted

    async def is_outdated(self) -> bool:
        """Whether there was no contact for a minute. Without any contact, the time since the start counts."""
        age_ms = await self.age_ms()
        if age_ms is None:
            age_ms = self._clock.monotonic_ms() - self._started_ms
        return age_ms >= OUTDATED_AFTER_MS

    async def _refresh(self, now_ms: int) -> None:
        try:
            status = await self._status()
        except Problem:
            return
        else:
            # None after a restart of the Raft process: the earlier contact still counts.
            if status.leader_silent_ms is not None:
                self._last_contact_ms = now_ms - status.leader_silent_ms
            self._is_halted = bool(status.halt_reason)
        finally:
            self._refresh_task = None


async def is_fully_connected(status: Callable[[], Awaitable[Status]]) -> bool:
    """Return whether the Raft process answers in time, and has all its connections."""
    return await _answers_and(has_all_connections, status)


async def is_leader(status: Callable[[], Awaitable[Status]]) -> bool:
    """Return whether the Raft process answers in time, and leads."""
    return await _answers_and(lambda answer: answer.role == "leader", status)


async def follows_or_leads(status: Callable[[], Awaitable[Status]]) -> bool:
    """Return whether the Raft process answers in time, and has a leader or is one."""
    return await _answers_and(has_leader, status)


async def _answers_and(condition: Callable[[Status], bool], status: Callable[[], Awaitable[Status]]) -> bool:
    try:
        async with asyncio.timeout(_STATUS_TIMEOUT_S):
            return condition(await status())
    except Problem, TimeoutError:
        return False
