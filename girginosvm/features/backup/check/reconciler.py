"""Runs the checks of this node, and starts those of new backups and the weekly ones that are due."""

from __future__ import annotations

from typing import Final

from girginosvm.core.backup.check_jobs import ONE_BACKUP
from girginosvm.features.backup.check.records import WEEK_MS, BackupCheck, Site
from girginosvm.features.backup.check.reports import StartWeeklyCheck, VerifyNewBackup
from girginosvm.features.backup.check.service import verifying_node, weekly_node
from girginosvm.features.backup.check.stages import CheckStages
from girginosvm.features.backup.destination.records import StoredDestination
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_SEARCH_MS: Final = 10 * 60 * 1000  # the search reads the whole list of backups
# ?3 is whether the destination is on the own disk of each node.
_DUE_SQL: Final = """SELECT r.repository, r.place, ifnull(s.due_at_ms, r.oldest_ms + ?4) AS due_ms
FROM (SELECT repository, iif(?3, node, '') AS place, min(taken_at_ms) AS oldest_ms FROM vm_backup
  WHERE destination = ?1 AND cluster = ?2 GROUP BY 1, 2) r
LEFT JOIN repository_schedule s ON s.destination = ?1 AND s.repository = r.repository AND s.place = r.place
WHERE due_ms <= ?5 ORDER BY r.repository, r.place"""
# The newest backup comes first, since the retention waits for it. That of another node is left to it while it is there.
_NEW_BACKUPS_SQL: Final = f"""SELECT b.* FROM backup_wish w CROSS JOIN vm_backup b ON b.id = w.backup
WHERE b.node = ? OR b.node IN ({ABSENT_NODES_SQL}) OR b.node NOT IN (SELECT id FROM node)
ORDER BY b.created_index DESC, b.id"""
_SETTINGS_SQL: Final = "SELECT id, settings || secrets FROM destination ORDER BY id"


class CheckReconciler:
    """A node runs one weekly check and one of a new backup at a time, and begins them only while a worker is free.

    The repositories of other clusters are left to those: they are verified only on request.
    """

    name = "backup_check"
    watched_tables = ("backup_check", "backup_run", "destination", "repository_schedule")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._due: list[Site] = []
        self._searched_ms = -_SEARCH_MS
        self._due_count = 0
        self._settings: dict[str, str] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the work that the database has for this node, and cancel what it no longer has."""
        context = self._context
        sql = "SELECT * FROM backup_check WHERE node = ? ORDER BY created_index, operation"
        checks = await context.read(lambda reader: reader.load(BackupCheck, sql, (context.node,)))
        before, self._settings = self._settings, await context.read(lambda reader: reader.mapping(_SETTINGS_SQL))
        # A check begins again when its destination is changed: its worker may be waiting for the old path.
        unchanged = {
            each.operation for each in checks if before.get(each.destination) == self._settings.get(each.destination)
        }
        for operation in queue.active() - unchanged:
            queue.cancel(operation)
        for check in checks:
            queue.keep_running(check.operation, CheckStages(context, check).run)
        if not context.workers.has_free_slot() or context.host_shutdown.has_begun():
            return None
        if all(check.part != ONE_BACKUP for check in checks) and (backup := await context.read(self._next_backup)):
            await context.propose(VerifyNewBackup(node=context.node, backup=backup))
        elif not any(check.is_weekly for check in checks) and (site := await context.read(self._next_site)):
            await context.propose(StartWeeklyCheck(node=context.node, **site._asdict()))
        return None

    def _next_backup(self, reader: Reader) -> str:
        node = self._context.node
        backups = reader.load(StoredBackup, _NEW_BACKUPS_SQL, (node,))
        return next((backup.id for backup in backups if verifying_node(reader, backup) == node), "")

    def _next_site(self, reader: Reader) -> Site | None:
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        due_count = reader.value("SELECT count(*) FROM repository_schedule WHERE due_at_ms <= ?", (now_ms,))
        if due_count > self._due_count:  # one that was made due early does not wait for the next search
            self._searched_ms = now_ms - _SEARCH_MS
        self._due_count = due_count
        if not self._due and now_ms >= self._searched_ms + _SEARCH_MS:
            self._due, self._searched_ms = self._search(reader, now_ms), now_ms
        while self._due:
            if weekly_node(reader, site := self._due.pop(), now_ms) == self._context.node:
                return site
        return None

    def _search(self, reader: Reader, now_ms: int) -> list[Site]:
        """Return the repositories whose check is due. The one that has waited longest comes last."""
        due = []
        for destination in reader.load(StoredDestination, "SELECT * FROM destination ORDER BY id"):
            values = destination.id, self._context.cluster, int(destination.is_on_own_disk), WEEK_MS, now_ms
            for row in reader.all(_DUE_SQL, values):
                due.append((row["due_ms"], Site(destination.id, row["repository"], row["place"])))
        return [site for _, site in sorted(due, reverse=True)]
