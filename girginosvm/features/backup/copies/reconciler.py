"""Copies backups and archives to their second destinations, one at a time for each of those."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from functools import partial
from itertools import takewhile
from typing import Final

from msgspec.structs import replace

from girginosvm.core.backup.copy_jobs import CopyArchive, CopyBackup
from girginosvm.core.backup.vm_jobs import WrittenBackup
from girginosvm.core.errors import HostError, PreconditionFailed, as_problem
from girginosvm.core.failpoints import failpoint
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup.local_files import archive_workspace
from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.copies.records import (
    Copy,
    lacking_archives,
    later_backups,
    next_backup,
    place_at,
    target_repository,
)
from girginosvm.features.backup.copies.reports import BeginBackupCopy, CopiedBackup, EndBackupCopy, ReportBackupCopy
from girginosvm.features.backup.copies.target import compare_archives, compare_backups
from girginosvm.features.backup.destination.records import get_destination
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
        self._position: StoredBackup | None = None  # the last backup that was copied or passed over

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
        lost = await compare_archives(context, copy)
        for archive in await context.read(lambda reader: lacking_archives(reader, copy, lost)):
            with self._passing_over_failure():
                await self._copy_archive(archive)
        await compare_backups(context, copy)
        while backup := await context.read(partial(next_backup, copy=copy, after=self._position)):
            self._position = backup
            with self._passing_over_failure():
                await self._copy_backups(backup)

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
        async with archive_workspace(context.settings) as scratch:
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

    async def _copy_backups(self, first: StoredBackup) -> None:
        """Copy a backup, and with the same worker some that follow it."""
        context, copy = self._context, self._copy
        path = await context.read(lambda reader: target_repository(reader, copy, first))
        backups = [first, *await context.read(lambda reader: later_backups(reader, copy, first, path))]
        other_path = "" if path == first.repository else path
        await deliver(
            context, self._begin(backup=first.id, repository=other_path, later=tuple(each.id for each in backups[1:]))
        )
        backups = await context.read(lambda reader: list(takewhile(partial(_is_held, reader), backups)))
        if not backups:
            return
        while await context.read(partial(self._is_target_deleting, path)):  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        index = await context.read(lambda reader: reader.applied_index)
        written = await self._run_worker(backups, path)
        failpoint("backup-copy.report:before")
        await report_losses(context, copy.destination, path, written, before_index=index)
        copied = list(zip(backups[1:], written.later, strict=False))
        later = tuple(CopiedBackup(backup.id, result.snapshot, result.sent_bytes) for backup, result in copied)
        await deliver(
            context,
            self._report(
                backup=first.id,
                repository=other_path,
                snapshot=written.snapshot,
                sent_bytes=written.sent_bytes,
                later=later,
            ),
        )
        for backup in backups[: 1 + len(copied)]:
            self._position = backup
            with self._passing_over_failure():
                await context.read(partial(self._require_intact_copy, backup))

    async def _run_worker(self, backups: list[StoredBackup], path: str) -> WrittenBackup:
        context, copy, first = self._context, self._copy, backups[0]
        source = await repository_of(context, first)
        listed = await context.read(lambda reader: [place_at(reader, row, copy.destination) for row in backups])
        job = CopyBackup(
            source=source,
            target=replace(source, destination=await load_destination(context, copy.destination), path=path),
            snapshot=first.snapshot,
            later=tuple(backup.snapshot for backup in backups[1:]),
            earlier={row.snapshot: place.snapshot for row, place in zip(backups, listed, strict=True) if place},
            bandwidth_bytes_s=copy.bandwidth_bytes_s,
        )
        try:
            return await context.workers.run(job, operation=copy.operation)
        except HostError as error:
            if error.code == "backup-damaged":
                await deliver(context, self._report(backup=first.id, is_damaged=True))
            raise

    def _require_intact_copy(self, backup: StoredBackup, reader: Reader) -> None:
        """A copy does not send the chunks that its repository has, so it shares damage that is not repaired yet."""
        place = place_at(reader, backup, self._copy.destination)
        if place is not None and place.damage:
            detail = phrase(
                "the copy of a backup of VM {vm} is damaged, because its repository at {name} has not been repaired "
                "yet; verify backup {backup}, and copy again",
                vm=backup.vm_name,
                name=get_destination(reader, place.destination).name,
                backup=place.id,
            )
            raise HostError("backup-damaged", detail)

    def _is_target_deleting(self, repository: str, reader: Reader) -> bool:
        """The deletion of the last backup in a repository removes all of that."""
        return bool(reader.value(_IS_DELETING_SQL, (self._copy.destination, repository)))


def _is_held(reader: Reader, backup: StoredBackup) -> bool:
    """A deletion may have come before the entry that begins the copy."""
    row = find_backup(reader, backup.id)
    return row is not None and not row.deleter
