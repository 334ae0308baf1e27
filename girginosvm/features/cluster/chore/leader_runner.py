"""Chores of the leader, which need Raft's view of the members: runs that take one node after the other."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, NamedTuple

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.node_control import RaftView
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# A new leader does not know at once which nodes it reaches, and how far they are.
_SETTLE_MS: Final = 2000
_RESYNC_S: Final = 60.0


class Leading(NamedTuple):
    """What the leader knows: Raft's view, the log's time, and the log time since which it has watched as the leader."""

    view: RaftView
    now_ms: int
    since_ms: int


class LeaderChore(NamedTuple):
    """``poll_s(reader)`` returns the seconds between two decisions, or None while nothing has to be decided.

    ``decide`` returns the command of the next step, or asks that another node leads.
    """

    name: str
    tables: tuple[str, ...]
    poll_s: Callable[[Reader], float | None]
    decide: Callable[[Reader, Leading], Command | Literal["hand-over"] | None]


class LeaderChoreRunner:
    """It keeps nothing but the time since which this node leads, so any new leader continues."""

    resync_s = _RESYNC_S

    def __init__(self, chore: LeaderChore, context: NodeContext) -> None:
        self._chore, self._context = chore, context
        self.name, self.watched_tables = chore.name, chore.tables
        self._leads_since_ms: int | None = None  # monotonic

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Take at most one step. Returns the seconds until the next round, or None to wait for a change."""
        context = self._context
        poll_s = await context.read(self._chore.poll_s)
        try:
            if poll_s is not None and (view := await context.control.view()).leader == context.node:
                return min(poll_s, await self._lead(view) or poll_s)
        except NoQuorum, OutcomeUnknown, Unavailable:  # expected while nodes restart
            pass
        self._leads_since_ms = None
        return poll_s

    async def _lead(self, view: RaftView) -> float | None:
        """Returns the seconds for which a new leader still has to wait."""
        context = self._context
        if self._leads_since_ms is None:
            self._leads_since_ms = context.clock.monotonic_ms()
        led_ms = context.clock.monotonic_ms() - self._leads_since_ms
        if led_ms < _SETTLE_MS and len(view.voters) > 1:
            return (_SETTLE_MS - led_ms) / 1000

        def decide(reader: Reader) -> Command | Literal["hand-over"] | None:
            now_ms = context.log_clock.now_ms(reader.log_time_ms)
            return self._chore.decide(reader, Leading(view, now_ms, now_ms - led_ms))

        step = await context.read(decide)
        if isinstance(step, Command):
            await context.propose(step)
        elif step == "hand-over":
            await context.control.hand_over_leadership()
        return None
