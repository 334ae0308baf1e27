"""Makes the daily backup of a voting node. It needs no quorum, once the cluster has a recovery key."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import Sequence
from typing import Final

from girginosvm.core.backup import archives
from girginosvm.core.errors import Problem
from girginosvm.core.system import path_checks
from girginosvm.features.backup.center_backup import local_files
from girginosvm.features.backup.center_backup.reports import ArchiveFacts
from girginosvm.features.backup.center_backup.writing import write_archive
from girginosvm.features.cluster.membership.service import list_cas
from girginosvm.features.cluster.membership.votes import reported_voters
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

FIRST_LEVEL: Final = 3
_DAY_MS: Final = 86_400_000
_RETRY_MS: Final = 15 * 60_000


def is_due(own: Sequence[ArchiveFacts], now_ms: int) -> bool:
    """Return whether none of the daily archives is of the present day (UTC)."""
    return all(archive.taken_at_ms // _DAY_MS != now_ms // _DAY_MS for archive in own)


def superfluous(own: Sequence[ArchiveFacts], newest: str, keep: int) -> list[str]:
    """Return the names of the daily archives to delete, from a list with the newest first.

    The one that was just written stays, even if a clock that was ahead has given later times to the others.
    """
    return [archive.name for archive in own if archive.name != newest][keep - 1 :]


class DailyBackupReconciler:
    """Writes one archive each day, and then deletes the oldest daily ones of this cluster."""

    name = "daily-center-backup"
    watched_tables = ("member_vote", "ca")
    resync_s = 300.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._not_before_ms = context.clock.monotonic_ms() + 1000 * context.settings.center_backup_delay
        self._problem: Problem | None = None

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Make the backup if it is due. A failure is this reconciler's error until a later attempt succeeds."""
        context = self._context
        if not context.settings.center_backup_keep:
            return None
        if (wait_ms := self._not_before_ms - context.clock.monotonic_ms()) > 0:
            if self._problem is not None:
                raise self._problem
            return wait_ms / 1000
        try:
            if await context.read(self._is_responsible) and is_due(await self._own(), context.clock.wall_ms()):
                await self._back_up()
        except Problem as problem:
            self._problem, self._not_before_ms = problem, context.clock.monotonic_ms() + _RETRY_MS
            raise
        self._problem = None
        return None

    def _is_responsible(self, reader: Reader) -> bool:
        voters = reported_voters(reader)
        is_alone = not reader.one("SELECT 1 FROM member WHERE id <> ? LIMIT 1", (self._context.node,))
        is_set_up = reader.has_table("center_backup") and bool(list_cas(reader))
        return is_set_up and (is_alone or self._context.node in voters)

    async def _own(self) -> list[ArchiveFacts]:
        found = await asyncio.to_thread(local_files.list_archives, self._context.settings.root)
        return [archive for archive in found if archive.daily and archive.cluster == self._context.cluster]

    async def _back_up(self) -> None:
        context, settings = self._context, self._context.settings
        name = archives.archive_name(context.clock.wall_ms())
        if path_checks.exists(archives.local_directory(settings.root) / name):
            # The archive may be that of the host's former cluster.
            name = archives.archive_name(context.clock.wall_ms(), str(uuid.uuid4()))
        await write_archive(context, name, daily=True)
        if not await context.read(is_paused):
            for old in superfluous(await self._own(), name, settings.center_backup_keep):
                await asyncio.to_thread(local_files.delete_archive, settings.root, old)
        context.trigger("center_backup")
