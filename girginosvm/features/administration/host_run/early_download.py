"""Lets the next host fetch its packages during the turn of the host before it."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import Problem
from girginosvm.core.node_control import RaftView
from girginosvm.features.administration.host_run import plan
from girginosvm.features.administration.host_run.facts import load_facts
from girginosvm.features.administration.host_run.kinds import KINDS
from girginosvm.features.administration.host_run.records import Needs, Run, Turn, find_run, load_turns
from girginosvm.features.administration.host_run.work import HostWork
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

# After this time, the test of the transaction says too little about the host.
_VALID_MS: Final = 60 * 60_000


class EarlyDownload:
    """Its result is only in memory. Without one, as after a failure, the host downloads in its turn."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._lock = asyncio.Lock()
        self._tried_index = 0  # the entry that began the wait in which this host has tried it
        self._result: tuple[str, Needs | None, int] | None = None  # the run, what the host needs, and the time

    async def is_due(self) -> bool:
        """Return whether this host is the next one, and has not tried it yet."""
        if await self._context.read(self._waiting) is None:
            return False
        view = await self._context.control.view()
        return await self._context.read(lambda reader: self._is_next(reader, view))

    async def run(self) -> None:
        """Download, and remember the result. A turn has not begun yet, so its wait names the jobs."""
        context = self._context
        async with self._lock:
            if (found := await context.read(self._waiting)) is None:
                return
            run, turn = found
            self._tried_index = turn.step_index
            with contextlib.suppress(Problem):
                needs = await KINDS[run.kind](context, run, replace(turn, turn_index=turn.step_index)).download()
                self._result = run.id, needs, context.clock.monotonic_ms()

    async def forget(self) -> None:
        """Drop the result, because the host checks again what it needs."""
        async with self._lock:
            self._result = None

    async def download(self, work: HostWork) -> Needs | None:
        """Carry out the step ``download``, unless that was done a short while ago."""
        async with self._lock:
            run, needs, at_ms = self._result or ("", None, 0)
        is_valid = run == work.run.id and self._context.clock.monotonic_ms() - at_ms < _VALID_MS
        return needs if is_valid else await work.download()

    def _waiting(self, reader: Reader) -> tuple[Run, Turn] | None:
        """The host in its turn must have reported its versions, which bind the later hosts."""
        if (run := find_run(reader)) is None or run.state != "running":
            return None
        turns = load_turns(reader)
        own = next((turn for turn in turns if turn.node == self._context.node), None)
        if own is None or own.step != "waiting" or not own.packages or own.step_index == self._tried_index:
            return None
        return (run, own) if any(turn.is_active and turn.step != "download" for turn in turns) else None

    def _is_next(self, reader: Reader, view: RaftView) -> bool:
        waiting = [turn for turn in load_turns(reader) if turn.step == "waiting"]
        facts = load_facts(reader, view, now_ms=reader.log_time_ms)
        return [turn.node for turn in plan.in_order(waiting, facts)[:1]] == [self._context.node]
