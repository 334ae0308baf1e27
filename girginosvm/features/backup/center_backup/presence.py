"""Takes the archives that their destination no longer has off the list, each day and after each scan."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.backup.archives import ListArchives
from girginosvm.core.errors import Problem
from girginosvm.features.backup.center_backup.records import StoredBackup, select_backups
from girginosvm.features.backup.center_backup.reports import MAX_REPORTED, ReportMissingArchives
from girginosvm.features.backup.destination.records import all_destinations
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_FIRST_MS: Final = 3_600_000  # after the start of the agent
_DAY_MS: Final = 86_400_000


class ArchivePresenceReconciler:
    """The working node lists a destination; one on the nodes' own disks is listed by each of them."""

    name = "archive-presence"
    watched_tables = ("scan_result",)
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._due_ms = context.clock.monotonic_ms() + _FIRST_MS
        self._scans: dict[str, int] | None = None  # when the last scan of each destination has ended

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the comparisons that are due."""
        sql = "SELECT destination, ended_at_ms FROM scan_result WHERE ended_at_ms > 0 AND has_answered"
        scans = await self._context.read(lambda reader: reader.mapping(sql))
        before, self._scans = scans if self._scans is None else self._scans, scans
        now_ms = self._context.clock.monotonic_ms()
        if is_due := now_ms >= self._due_ms:
            self._due_ms = now_ms + _DAY_MS
        if is_due or scans != before:
            for destination, rows in (await self._context.read(self._own_archives)).items():
                if rows and (is_due or scans.get(destination) != before.get(destination)):
                    queue.keep_running(destination, partial(self._compare, destination, rows))
        return None

    def _own_archives(self, reader: Reader) -> dict[str, list[StoredBackup]]:
        """The rows are read before the destination is, so that a new archive does not count as missing."""
        if not reader.has_table("scan_result"):  # the report needs the same feature level
            return {}
        node = self._context.node
        is_working = node == working_node(reader)
        return {
            destination.id: [
                row
                for row in select_backups(reader, "destination = ? AND state = 'ready'", destination.id)
                if (row.node == node if destination.is_on_own_disk else is_working)
            ]
            for destination in all_destinations(reader)
        }

    async def _compare(self, destination: str, rows: list[StoredBackup]) -> None:
        context = self._context
        try:
            stored = await context.workers.run(ListArchives(destination=await load_destination(context, destination)))
        except Problem as problem:  # a destination that is away has lost nothing
            context.log.warning("backup.not-listed", destination=destination, code=problem.code)
            return
        sizes = {(archive.cluster, archive.name): archive.size_bytes for archive in stored}
        if missing := [row.id for row in rows if sizes.get((row.cluster, row.name)) != row.size_bytes]:
            await context.propose(ReportMissingArchives(node=context.node, backups=tuple(missing[:MAX_REPORTED])))
