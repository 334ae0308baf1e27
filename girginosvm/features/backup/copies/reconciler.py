"""Copies backups and archives to their second destinations, one at a time for each of those."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from girginosvm.core.backup.copy_jobs import CopyArchive, CopyBackup
from girginosvm.core.errors import HostError, PreconditionFailed, as_problem
from girginosvm.core.failpoints import failpoint
from girginosvm.features.backup.center_backup.local_files import scratch_directory
from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.copies.records import Copy, lacking_archives, next_backup
from girginosvm.features.backup.copies.reports import BeginBackupCopy, EndBackupCopy, ReportBackupCopy
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.backup.vm_backup.loss_reports import report_losses
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.reports import Failure
from girginosvm.features.backup.vm_backup.repositories import repository_of
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_POLL_S: Final = 2.0
_NEXT_SQL: Final = """SELECT * FROM backup_copy WHERE operation IN (SELECT (SELECT operation FROM backup_copy
  WHERE node = ?1 AND destination = d.id ORDER BY created_index, operation LIMIT 1) FROM destination d)
ORDER BY created_index, operation"""
_IS_DELETING_SQL: Final = f"""SELECT 1 FROM vm_backup WHERE destination = ? AND repository = ? AND deleter <> ''
AND deleter NOT IN ({ABSENT_NODES_SQL}) LIMIT 1"""


class CopyReconciler:
    """A request that a restart has interrupted continues with what the second destination still lacks.

    Copies take no slot of the workers: a second destination that is slow or away must not delay the backups.
    """

    name = "backup_copy"
    watched_tables = ("backup_copy",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start the work that the database has for this node, and cancel what it no longer has."""
        context = self._context
        copies = await context.read(lambda reader: reader.load(Copy, _NEXT_SQL, (context.node,)))
        for operation in queue.active() - {copy.operation for copy in copies}:
            queue.cancel(operation)
        for copy in copies:
            queue.keep_running(copy.operation, _Copier(context, copy).run)
        return None


class _Copier:
    def __init__(self, context: NodeContext, copy: Copy) -> None:
        self._context = context
        self._copy = copy
        self._begin = partial(BeginBackupCopy, copy=copy.operation, node=copy.node)
        self._report = partial(ReportBackupCopy, copy=copy.operation, node=copy.node)
        self._failure: Failure | None = None

    async def run(self) -> None:
        with contextlib.suppress(PreconditionFailed):  # the log has ended the request
            try:
                await self._copy_all()
            except Exception as error:  # bugs, too: a copy that never ends would hold its backup for ever
                self._failure = Failure.of(as_problem(error))
            await deliver(
                self._context, EndBackupCopy(copy=self._copy.operation, node=self._copy.node, failure=self._failure)
            )

    async def _copy_all(self) -> None:
        """The archives come first: they are small, and a recovery begins with them."""
        context, copy = self._context, self._copy
        await deliver(context, self._begin(backup=""))  # what is made from now on needs a new request
        for archive in await context.read(lambda reader: lacking_archives(reader, copy)):
            with self._passing_over_failure():
                await self._copy_archive(archive)
        backup = None
        while backup := await context.read(partial(next_backup, copy=copy, after=backup)):
            with self._passing_over_failure():
                await self._copy_backup(backup)

    @contextlib.contextmanager
    def _passing_over_failure(self) -> Iterator[None]:
        """A backup that cannot be copied keeps no other one from it. A destination that fails ends the request."""
        try:
            yield
        except HostError as error:
            if error.code.startswith("destination-"):
                raise
            self._failure = self._failure or Failure.of(error)

    async def _copy_archive(self, archive: StoredArchive) -> None:
        context, copy = self._context, self._copy
        await deliver(context, self._begin(backup=archive.id))
        async with scratch_directory(context.settings) as scratch:
            job = CopyArchive(
                source=await load_destination(context, copy.from_destination),
                target=await load_destination(context, copy.destination),
                cluster=archive.cluster,
                name=archive.name,
                scratch=str(scratch),
                bandwidth_bytes_s=copy.bandwidth_bytes_s,
            )
            await context.workers.run(job, operation=copy.operation)
        await deliver(context, self._report(backup=archive.id))

    async def _copy_backup(self, backup: StoredBackup) -> None:
        context, copy = self._context, self._copy
        await deliver(context, self._begin(backup=backup.id))
        held = await context.read(lambda reader: find_backup(reader, backup.id))
        if held is None or held.deleter:
            return
        while await context.read(partial(self._is_target_deleting, backup)):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        source, index = await repository_of(context, backup), await context.read(lambda reader: reader.applied_index)
        target = replace(source, destination=await load_destination(context, copy.destination))
        job = CopyBackup(
            source=source, target=target, snapshot=backup.snapshot, bandwidth_bytes_s=copy.bandwidth_bytes_s
        )
        try:
            written = await context.workers.run(job, operation=copy.operation)
        except HostError as error:
            if error.code == "backup-damaged":
                await deliver(context, self._report(backup=backup.id, is_damaged=True))
            raise
        failpoint("backup-copy.report:before")
        await report_losses(context, copy.destination, backup.repository, written, before_index=index)
        await deliver(context, self._report(backup=backup.id, snapshot=written.snapshot, sent_bytes=written.sent_bytes))

    def _is_target_deleting(self, backup: StoredBackup, reader: Reader) -> bool:
        """The deletion of the last backup in a repository removes all of that."""
        return bool(reader.value(_IS_DELETING_SQL, (self._copy.destination, backup.repository)))
