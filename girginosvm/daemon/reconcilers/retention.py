"""As leader, delete events and operations that are older than the cluster's retention, one batch at a time."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.clock import Clock
from girginosvm.features.administration.event import service as events
from girginosvm.features.administration.event.commands import PruneHistory
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.raft.status import Status
from girginosvm.state.reader import Reader

_BATCH_INTERVAL_S: Final = 1.0  # leaves room for other writes


class RetentionReconciler:
    """Runs every ten minutes, and proposes a command only if enough rows have expired."""

    name = "retention"
    watched_tables = ("retention",)
    resync_s = 600.0

    def __init__(
        self,
        *,
        status: Callable[[], Awaitable[Status]],
        query_database: ReadFn,
        propose: Callable[[Command], Awaitable[object]],
        clock: Clock,
    ) -> None:
        self._clock = clock
        self._status = status
        self._query_database = query_database
        self._propose = propose

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Delete one batch if there is one."""
        if (await self._status()).role != "leader":
            return None
        batch: PruneHistory | None = await self._query_database(
            lambda reader: next_batch(reader, wall_ms=self._clock.wall_ms())
        )
        if batch is None:
            return None
        await self._propose(batch)
        return _BATCH_INTERVAL_S


def next_batch(reader: Reader, *, wall_ms: int) -> PruneHistory | None:
    """The next batch; None if not enough rows have expired.

    Ages count in log time, or by this node's clock if that is earlier: a leader that once started with a clock far
    ahead has moved the log's time with it, and that never goes back.
    """
    now_ms = min(reader.log_time_ms, wall_ms)
    retention = events.retention(reader)
    events_before_ms = _cutoff_ms(now_ms, retention.event_days)
    if not events.has_expired(reader, events_before_ms):
        events_before_ms = 0
    operations_before_ms = _cutoff_ms(now_ms, retention.operation_days)
    if not operations.has_expired(reader, operations_before_ms, events.PRUNE_BATCH):
        operations_before_ms = 0
    if not (events_before_ms or operations_before_ms):
        return None
    return PruneHistory(events_before_ms=events_before_ms, operations_before_ms=operations_before_ms)


def _cutoff_ms(now_ms: int, days: int) -> int:
    """0: keep everything."""
    return max(0, now_ms - max(days * events.DAY_MS, events.MIN_RETENTION_MS)) if days else 0
