"""Measures the space at each destination, and tests again whether an append-only one refuses a deletion."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.backup.destination_jobs import MeasureDestination, TryDeletion
from girginosvm.core.backup.destinations import MARKED_KINDS
from girginosvm.core.errors import HostError
from girginosvm.features.backup.destination import records, service
from girginosvm.features.backup.destination.records import StoredDestination
from girginosvm.features.backup.destination.reports import ReportDestination
from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

INTERVAL_MS: Final = 6 * 3600 * 1000
AFTER_START_MS: Final = 10 * 60 * 1000  # a host that has just started has more urgent work
_RETRY_MS: Final = 3600 * 1000
_NAME: Final = "destination_space"


@once_per_agent
def _requested(context: NodeContext) -> set[str]:
    return set()


def request_measurement(context: NodeContext, destination: str) -> None:
    """Measure a destination soon, if this node is the one that does that."""
    _requested(context).add(destination)
    context.trigger(_NAME)


class SpaceReconciler:
    """Works on one destination at a time. One that fails keeps its last measurement, with its time."""

    name = _NAME
    watched_tables = ("destination", "destination_space")
    resync_s = 300.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._started_ms = context.clock.monotonic_ms()
        self._failed_ms: dict[str, int] = {}  # by ID and revision

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the next measurement that is due."""
        context, requested = self._context, _requested(self._context)
        if queue.active() or context.host_shutdown.has_begun():
            return None
        for row, age_ms in await context.read(partial(_own_destinations, context=context)):
            if row.id in requested or self._is_due(row, age_ms):
                requested.discard(row.id)
                queue.keep_running(row.id, partial(self._measure, row))
                break
        return None

    def _is_due(self, row: StoredDestination, age_ms: int) -> bool:
        now_ms, failed_ms = self._context.clock.monotonic_ms(), self._failed_ms.get(row.id + row.revision)
        is_pausing = failed_ms is not None and now_ms < failed_ms + _RETRY_MS
        return age_ms >= INTERVAL_MS and now_ms >= self._started_ms + AFTER_START_MS and not is_pausing

    async def _measure(self, row: StoredDestination) -> None:
        context = self._context
        clusters: tuple[str, ...] = ()
        spec = service.on_this_node(context, service.to_spec(row, context.decrypt))
        try:
            if spec.kind in MARKED_KINDS and not spec.has_marker:
                clusters = await context.read(lambda reader: records.clusters_with_backups(reader, row.id))
            space = await context.workers.run(MeasureDestination(spec, clusters))
            deletion = (await context.workers.run(TryDeletion(spec))).result if spec.mode == "append-only" else None
        except HostError as error:
            self._failed_ms[row.id + row.revision] = context.clock.monotonic_ms()
            context.log.warning("destination.not-measured", destination=row.name, detail=error.detail)
            return
        await context.propose(
            ReportDestination(id=row.id, node=context.node, revision=row.revision, space=space, deletion=deletion)
        )


def _none(reader: Reader, context: NodeContext) -> list[tuple[StoredDestination, int]]:
    """Below feature level 4 there is no table for the results."""
    return []


@since(level=4, before=_none)
def _own_destinations(reader: Reader, context: NodeContext) -> list[tuple[StoredDestination, int]]:
    """Return the destinations that this node measures, each with the age of its measurement."""
    rows = records.all_destinations(reader)
    is_working = bool(rows) and working_node(reader) == context.node
    now_ms = context.log_clock.now_ms(reader.log_time_ms)
    own = []
    for row in rows:
        if is_working or row.is_on_own_disk:
            times = [
                each.measured_at_ms for each in records.space_of(reader, row.id) if each.node in ("", context.node)
            ]
            own.append((row, now_ms - max(times, default=0)))
    return own
