"""Proposes the schedules of this node's VMs when they are due."""

from __future__ import annotations

from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.schedule.commands import RunSchedule
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_RETRY_MS: Final = 10_000  # for a busy VM, or if the leader's clock is behind
_SQL: Final = "SELECT s.id, next_ms FROM vm JOIN schedule s ON s.vm = vm.id WHERE node = ? ORDER BY next_ms, s.id"


class ScheduleReconciler:
    """Proposes each schedule of this node's VMs when it is due.

    This node's clock only says when to ask. The time of the log decides whether the schedule runs.
    """

    name = "schedule"
    watched_tables = ("cluster_restore", *own_vms("schedule", "placement"))
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._asked_ms: dict[tuple[str, int], int] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Propose the schedules that are due. Returns the seconds until the next one is."""
        rows, now_ms = await self._context.read(self._load)
        runs = [(row["id"], row["next_ms"]) for row in rows]
        self._asked_ms = {run: self._asked_ms[run] for run in runs if run in self._asked_ms}
        waits_ms = []
        for run in runs:
            if max(run[1], self._asked_ms.get(run, 0) + _RETRY_MS) <= now_ms:
                with queue.isolate(f"schedule {run[0]}"):
                    await self._context.propose(RunSchedule(schedule=run[0], node=self._context.node))
                self._asked_ms[run] = now_ms
            waits_ms.append(max(run[1], self._asked_ms.get(run, 0) + _RETRY_MS) - now_ms)
        return min(waits_ms) / 1000 if waits_ms else None

    def _load(self, reader: Reader) -> tuple[list[Row], int]:
        rows = [] if is_paused(reader) else reader.all(_SQL, (self._context.node,))
        return rows, self._context.log_clock.now_ms(reader.log_time_ms)
