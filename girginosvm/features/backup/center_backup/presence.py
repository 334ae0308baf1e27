"""Takes the archives that their destination lacks off the list: each day, after a scan and before a copy."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.backup.archives import ListArchives
from girginosvm.core.errors import Problem
from girginosvm.features.backup.center_backup.records import StoredBackup, select_backups
from girginosvm.features.backup.center_backup.reports import MAX_REPORTED, ReportMissingArchives
from girginosvm.features.backup.destination.records import all_destinations
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.backup.vm_backup.reporting import deliver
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
        try:
            await unlist_missing_archives(self._context, destination, rows)
        except Problem as problem:  # a destination that is away has lost nothing
            self._context.log.warning("backup.not-listed", destination=destination, code=problem.code)


async def unlist_missing_archives(
    context: NodeContext, destination: str, rows: list[StoredBackup]
) -> list[StoredBackup]:
    """Look at a destination, and report and return those of the rows that it lacks. Raises if it does not answer."""
    if not rows:
        return []
    stored = await context.workers.run(ListArchives(destination=await load_destination(context, destination)))
    sizes = {(archive.cluster, archive.name): archive.size_bytes for archive in stored}
    missing = [row for row in rows if sizes.get((row.cluster, row.name)) != row.size_bytes]
    for start in range(0, len(missing), MAX_REPORTED):
        ids = tuple(row.id for row in missing[start : start + MAX_REPORTED])
        await deliver(context, ReportMissingArchives(node=context.node, backups=ids))
    return missing
