"""Reports the coarse load of this node, by which new VMs are placed."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.balance.figures import busy_level
from girginosvm.features.monitoring.balance.handlers import own_figures
from girginosvm.features.monitoring.balance.records import load_policy
from girginosvm.features.monitoring.balance.reports import ReportBusyLevel
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_PAUSE_MS: Final = 600_000


class LevelReconciler:
    """A level that this node can no longer confirm is withdrawn. It outlasts a restart of the agent."""

    name = "balance-level"
    watched_tables = ()
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._started_ms = self._next_ms = context.clock.monotonic_ms()

    async def reconcile(self, queue: WorkQueue) -> None:
        """Report the level if it has changed, and the pause after the last report is over."""
        context, now_ms = self._context, self._context.clock.monotonic_ms()
        if now_ms >= self._next_ms and (level := await context.read(self._changed_level)) is not None:
            await context.propose(ReportBusyLevel(node=context.node, level=level))
            self._next_ms = now_ms + _PAUSE_MS

    def _changed_level(self, reader: Reader) -> int | None:
        if not load_policy(reader).places_by_load:
            return None
        stored = reader.value("SELECT level FROM node_busy WHERE node = ?", (self._context.node,)) or 0
        figures = own_figures(self._context, reader) if reader.value("SELECT count(*) > 1 FROM node") else None
        if figures is None and self._context.clock.monotonic_ms() - self._started_ms < _PAUSE_MS:
            return None
        level = busy_level(figures, stored) if figures else 0
        return None if level == stored else level
