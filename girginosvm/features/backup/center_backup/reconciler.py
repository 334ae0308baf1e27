"""Writes and deletes the archives that the cluster asks of this node, and reports those in its directory."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final, Literal

from girginosvm.core.backup.archives import DeleteArchive
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.failpoints import failpoint
from girginosvm.features.backup.center_backup import local_files
from girginosvm.features.backup.center_backup.commands import backup_missing
from girginosvm.features.backup.center_backup.daily import FIRST_LEVEL
from girginosvm.features.backup.center_backup.records import StoredBackup, select_backups
from girginosvm.features.backup.center_backup.reports import (
    MAX_PROBLEM_LENGTH,
    MAX_REPORTED,
    ArchiveFacts,
    ReportCenterBackup,
    ReportLocalArchives,
)
from girginosvm.features.backup.center_backup.writing import write_archive
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_FILES: Final = "files"  # the subject of the report about the directory


class CenterBackupReconciler:
    """Works on each row in a task of its own. Work that was interrupted is done again from its beginning."""

    name = "center_backup"
    watched_tables = ("center_backup",)
    resync_s = 300.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._is_first_pass = True
        self._writing: set[str] = set()

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        context = self._context
        if self._is_first_pass:
            await asyncio.to_thread(local_files.remove_leftovers, context.settings)
            self._is_first_pass = False
        active = queue.active()  # before the read: a task that ends meanwhile has changed its row
        rows, level = await context.read(
            lambda reader: (select_backups(reader, "node = ?", context.node), reader.level)
        )
        for backup in self._writing - {row.id for row in rows if row.state == "running"}:
            queue.cancel(backup)
        for row in rows:
            if row.state != "ready" and row.id not in active:
                queue.keep_running(row.id, partial(self._work_on, row))
        local = [row for row in rows if not row.destination]
        if level >= FIRST_LEVEL and _FILES not in active and all(row.state == "ready" for row in local):
            await self._report_files(queue, local)
        return None

    async def _report_files(self, queue: WorkQueue, rows: list[StoredBackup]) -> None:
        context = self._context
        found = (await asyncio.to_thread(local_files.list_archives, context.settings.root))[:MAX_REPORTED]
        if {(file.name, file.size_bytes) for file in found} != {(row.name, row.size_bytes) for row in rows}:
            queue.keep_running(
                _FILES, partial(self._report, ReportLocalArchives(node=context.node, archives=tuple(found)))
            )

    async def _work_on(self, row: StoredBackup) -> None:
        state: Literal["running", "deleting"] = "running" if row.state == "running" else "deleting"
        report = partial(ReportCenterBackup, backup=row.id, state=state)
        archive = None
        if state == "deleting" and not await read_after_own_entry(self._context, partial(_is_unchanged, row=row)):
            return
        try:
            if row.state == "running":
                archive = await self._write(row)
            else:
                await self._delete(row)
        except NoQuorum, OutcomeUnknown:
            raise
        except Problem as problem:
            detail = problem.detail[:MAX_PROBLEM_LENGTH]
            await self._report(report(code=problem.code, problem=detail, problem_message=problem.reported_message))
        else:
            failpoint("center-backup.report:before")
            await self._report(report(archive=archive))

    async def _report(self, report: ReportCenterBackup | ReportLocalArchives) -> None:
        await self._context.propose(report)

    async def _write(self, row: StoredBackup) -> ArchiveFacts:
        self._writing.add(row.id)
        try:
            return await write_archive(self._context, row.name, destination=row.destination, operation=row.operation)
        finally:
            self._writing.remove(row.id)

    async def _delete(self, row: StoredBackup) -> None:
        context = self._context
        if not row.destination:
            await asyncio.to_thread(local_files.delete_archive, context.settings.root, row.name)
            return
        destination = await load_destination(context, row.destination)
        if not destination.may_delete and not row.size_bytes:  # a cancelled archive; it stays if it has arrived
            return
        job = DeleteArchive(destination=destination, cluster=context.cluster, name=row.name)
        if not await context.workers.run(job) and not row.taken_at_ms:
            raise backup_missing(row.name)


def _is_unchanged(reader: Reader, row: StoredBackup) -> bool:
    sql = "SELECT 1 FROM center_backup WHERE id = ? AND state = ?"
    return reader.one(sql, (row.id, row.state)) is not None
