"""Deletes backups at their destinations, and scans destinations. Neither concerns a VM."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.vm_jobs import DeleteBackups
from girginosvm.core.errors import PreconditionFailed, Problem, as_problem
from girginosvm.features.backup.vm_backup.records import BackupScan, StoredBackup, find_run
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.reports import Failure, ReportVmBackupDeletion
from girginosvm.features.backup.vm_backup.repositories import repository_of
from girginosvm.features.backup.vm_backup.scan import scan_destination
from girginosvm.features.backup.vm_backup.service import is_repository_held
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_SCAN: Final = "scan "
# The plus sign keeps SQLite from searching all backups at the destination.
_DELETIONS_SQL: Final = (
    "SELECT * FROM vm_backup WHERE deleter = ? AND deleter <> '' AND +destination = ? ORDER BY repository, id LIMIT 100"
)


class DestinationReconciler:
    """Runs one scan and one deletion for each destination at a time, so that one that is away delays no other."""

    name = "backup-destinations"
    watched_tables = ("vm_backup", "backup_scan")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the work that the database has for this node, and cancel the scans that it no longer has."""
        destinations, scans = await self._context.read(self._load)
        for destination in destinations:
            queue.keep_running(f"deletion {destination}", partial(self._delete_next, destination))
        wanted = {f"{_SCAN}{scan.operation}": scan for scan in scans}
        for subject in queue.active() - wanted.keys():
            if subject.startswith(_SCAN):
                queue.cancel(subject)
        for subject, scan in wanted.items():
            queue.keep_running(subject, partial(scan_destination, self._context, scan))
        return None

    def _load(self, reader: Reader) -> tuple[list[str], list[BackupScan]]:
        node = (self._context.node,)
        sql = "SELECT DISTINCT destination FROM vm_backup WHERE deleter = ? AND deleter <> ''"
        scans = reader.load(BackupScan, "SELECT * FROM backup_scan WHERE node = ? ORDER BY destination", node)
        return reader.column(sql, node), scans

    async def _delete_next(self, destination: str) -> None:
        """Delete the backups of one repository together, so that it is pruned once."""
        context = self._context
        rows = await context.read(lambda reader: reader.load(StoredBackup, _DELETIONS_SQL, (context.node, destination)))
        rows = [row for row in rows if row.repository == rows[0].repository and await self._report(row)]
        if not rows:
            return
        failure = None
        try:
            repository, snapshots = await repository_of(context, rows[0]), tuple(row.snapshot for row in rows)
            await context.workers.run(DeleteBackups(repository=repository, snapshots=snapshots, frees_space=False))
        except Exception as error:
            failure = Failure.of(as_problem(error))
        else:
            if not await context.read(partial(_is_in_use, backup=rows[0])):
                await self._free_space(repository)
        for row in rows:
            await self._report(row, is_deleted=failure is None, failure=failure)

    async def _free_space(self, repository: RepositorySpec) -> None:
        """This is a job of its own, because the backups are gone however it ends."""
        try:
            reason = await self._context.workers.run(
                DeleteBackups(repository=repository, snapshots=(), frees_space=True)
            )
        except Problem as problem:
            reason = problem.detail
        if reason:
            self._context.log.warning("backup.space-not-freed", repository=repository.path, detail=reason)

    async def _report(self, row: StoredBackup, *, is_deleted: bool = False, failure: Failure | None = None) -> bool:
        """Returns whether the log still had the deletion."""
        report = ReportVmBackupDeletion(backup=row.id, node=self._context.node, is_deleted=is_deleted, failure=failure)
        try:
            await deliver(self._context, report)
        except PreconditionFailed:
            return False
        return True


def _is_in_use(reader: Reader, backup: StoredBackup) -> bool:
    """Whether the repository of a backup is being read or written."""
    run = find_run(reader, backup.vm)
    is_written = run is not None and run.attempts > 0 and run.destination == backup.destination
    sql = "SELECT 1 FROM backup_copy WHERE repository = ? AND destination = ?"
    is_written = is_written or bool(reader.value(sql, (backup.repository, backup.destination)))
    return is_written or is_repository_held(reader, backup.destination, backup.repository)
