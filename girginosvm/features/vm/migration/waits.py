"""What both nodes of a migration use while they wait: time limits, and the step that users see."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from typing import Any, Final

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.migration.records import Migration
from girginosvm.features.vm.migration.reports import ReportMigrationStep, shows_usual_step

CHECK_INTERVAL_S: Final = 0.5
# A migration ends when the other node, or libvirt on the source, has not answered for this time.
SILENCE_LIMIT_MIN: Final = 5
_REPORT_TIMEOUT_S: Final = 1.0


class Stopwatch:
    """Measures how long something has stayed the same."""

    def __init__(self, context: NodeContext) -> None:
        self._clock = context.clock
        self._value: object = None
        self._since_ms = self._clock.monotonic_ms()

    def minutes(self, value: object = None) -> float:
        """Return for how many minutes the calls have had this value."""
        if value != self._value:
            self._value, self._since_ms = value, self._clock.monotonic_ms()
        return (self._clock.monotonic_ms() - self._since_ms) / 60_000


class StepReporter:
    """Shows what a migration waits for as the step of its operation."""

    def __init__(self, context: NodeContext, row: Migration) -> None:
        self._context, self._row = context, row
        self._shown: Message | None = None

    async def show(self, step: Message | None) -> None:
        """Report a step unless it is shown; None when the wait is over. No work depends on this, so it does not fail
        without a quorum or below feature level 3."""
        if step == self._shown and not (step and await self._is_erased()):
            return
        row, short = self._row, shorten(step, 500) if step else None
        report = ReportMigrationStep(vm=row.vm, node=self._context.node, generation=row.generation, step=short)
        with contextlib.suppress(Problem, TimeoutError):
            async with asyncio.timeout(_REPORT_TIMEOUT_S):
                await self._context.propose(report)
            self._shown = step

    async def _is_erased(self) -> bool:
        """Return whether the operation shows no wait. Both nodes set its step, so the end of the other node's wait
        erases that of this node too."""
        return await self._context.read(lambda reader: shows_usual_step(reader, self._row))


async def until_first_ends(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run coroutines until the first one ends, and cancel the others. Raises the error of the first one, if any."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        next(task for task in tasks if task in done).result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
