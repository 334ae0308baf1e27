"""One check on its node: examine the repository, repair it if necessary, and prune it if the check is a weekly one."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterable
from typing import Final

from msgspec.structs import replace

from girginosvm.core.backup.check_jobs import (
    ONE_BACKUP,
    WHOLE,
    ExamineRepository,
    PruneRepository,
    ReadSnapshot,
    RepairRepository,
)
from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.errors import PreconditionFailed, as_problem
from girginosvm.features.backup.check.records import BackupCheck, Stage, backups_at, find_check
from girginosvm.features.backup.check.reports import BeginCheckStage, ReportBackupCheck
from girginosvm.features.backup.check.service import is_in_use
from girginosvm.features.backup.deleted.records import has_damaged_deletions
from girginosvm.features.backup.vm_backup.records import StoredBackup, get_backup
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.reports import Failure, work_ended
from girginosvm.features.backup.vm_backup.repositories import repository_of
from girginosvm.features.shared.context import NodeContext

_POLL_S: Final = 2.0


class CheckStages:
    """Each stage adds its result to the report, so that a later failure does not lose it."""

    def __init__(self, context: NodeContext, check: BackupCheck) -> None:
        self._context = context
        self._check = check
        self._report = ReportBackupCheck(check=check.operation, node=check.node)

    async def run(self) -> None:
        """Run all stages, and report the end."""
        with contextlib.suppress(PreconditionFailed):  # the log has ended the check
            try:
                await self._run_stages()
            except Exception as error:  # bugs, too: a check that never ends would hold its backup for ever
                self._report = replace(self._report, failure=Failure.of(as_problem(error)))
            await deliver(self._context, self._report)

    async def _run_stages(self) -> None:
        context, check = self._context, self._check
        if check.stage != "waiting":  # after a restart, backups need not wait until this check has a worker again
            await self._begin("waiting")
        async with self._stage("reading") as (repository, backups):
            if check.part == ONE_BACKUP and await self._read_own_backup(repository):
                return
            part = WHOLE if check.part == ONE_BACKUP else check.part
            job = ExamineRepository(repository=repository, snapshots=_snapshots(backups), part=part)
            found = await context.workers.run(job, operation=check.operation)
        examined_index = max((backup.created_index for backup in backups), default=0)
        self._note_damage(backups, found.damaged)
        if (
            not repository.destination.may_delete
        ):  # no repair and no prune; after damage, backups begin a new repository
            self._report = replace(self._report, examined_index=examined_index, needs_repair=found.needs_repair)
            return
        if found.needs_repair:
            # The backups that the repair may still save are not marked yet.
            notice = replace(self._report, damaged=(), examined_index=examined_index, needs_repair=True, is_last=False)
            await deliver(context, notice)
            await self._repair(found.broken_packs)
        self._report = replace(self._report, examined_index=examined_index)
        # restic refuses to prune beside a damaged snapshot.
        is_held_up = await context.read(
            lambda reader: has_damaged_deletions(reader, check.destination, check.repository)
        )
        if check.is_weekly and not is_held_up and not self._report.damaged:
            async with self._stage("pruning"):
                await context.workers.run(PruneRepository(repository=repository))

    async def _read_own_backup(self, repository: RepositorySpec) -> bool:
        """Return whether the backup of the check is intact. Damage is recorded at once: the examination may fail."""
        context, check = self._context, self._check
        backup = await context.read(lambda reader: get_backup(reader, check.backup))
        job = ReadSnapshot(repository=replace(repository, path=backup.repository), snapshot=backup.snapshot)
        # After a restart, a backup that was found damaged still needs the examination.
        if not backup.damage and await context.workers.run(job, operation=check.operation):
            self._report = replace(self._report, is_intact=True)
            return True
        self._report = replace(self._report, damaged=(backup.id,))
        notice = replace(self._report, examined_index=backup.created_index, needs_repair=True, is_last=False)
        await deliver(context, notice)
        return False

    async def _repair(self, broken_packs: tuple[str, ...]) -> None:
        """The backups that were made since the examination can be damaged, too."""
        async with self._stage("repairing") as (repository, backups):
            job = RepairRepository(repository=repository, snapshots=_snapshots(backups), broken_packs=broken_packs)
            damaged = await self._context.workers.run(job)
        self._note_damage(backups, damaged)
        self._report = replace(self._report, is_repaired=bool(broken_packs))

    @contextlib.asynccontextmanager
    async def _stage(self, stage: Stage) -> AsyncIterator[tuple[RepositorySpec, list[StoredBackup]]]:
        """Enter the block with a worker's slot, when the log allows the stage. Waiting takes no slot."""
        context, check = self._context, self._check
        while True:
            async with context.workers.slot():
                if await self._begin(stage):
                    held = await context.read(lambda reader: get_backup(reader, check.backup))
                    # A copy may have moved that backup to a new repository since the check was started.
                    repository = replace(await repository_of(context, held), path=check.repository)
                    yield repository, await context.read(lambda db: backups_at(db, check.site))
                    return
            if self._report.damaged:
                await deliver(context, replace(self._report, is_last=False))
            while await context.read(lambda reader: is_in_use(reader, check.site)):  # noqa: ASYNC110
                await asyncio.sleep(_POLL_S)

    async def _begin(self, stage: Stage) -> bool:
        operation = self._check.operation
        await deliver(self._context, BeginCheckStage(check=operation, node=self._check.node, stage=stage))
        check = await self._context.read(lambda reader: find_check(reader, operation))
        if check is None:
            raise work_ended(operation)
        return check.stage == stage

    def _note_damage(self, backups: list[StoredBackup], snapshots: Iterable[str]) -> None:
        damaged = frozenset(snapshots)
        self._report = replace(self._report, damaged=tuple(each.id for each in backups if each.snapshot in damaged))


def _snapshots(backups: list[StoredBackup]) -> tuple[str, ...]:
    return tuple(backup.snapshot for backup in backups)
