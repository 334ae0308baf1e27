"""Finds the age of the newest backup of the center, for `doctor`."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.errors import Problem
from girginosvm.features.backup.center_backup.daily import FIRST_LEVEL
from girginosvm.features.backup.center_backup.local_files import list_archives
from girginosvm.features.backup.center_backup.records import newest_backup_ms
from girginosvm.features.monitoring.diagnostics.facts import CenterBackup
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

_HOUR_MS: Final = 3_600_000


async def center_backup_facts(context: NodeContext) -> CenterBackup | None:
    """Return None if the cluster cannot make backups, or if it has none and this node's daily ones are switched off."""

    def load(reader: Reader) -> tuple[int, int | None, int | None]:
        created_at_ms = reader.value("SELECT min(created_at_ms) FROM user")
        return reader.level, newest_backup_ms(reader, context.cluster), created_at_ms

    try:
        level, reported_ms, created_at_ms = await context.read(load)
    except Problem:  # the database check reports the reason
        return None
    files = await asyncio.to_thread(list_archives, context.settings.root)  # without a quorum, they are not reported
    newest_ms = max([reported_ms or 0, *(file.taken_at_ms for file in files if file.cluster == context.cluster)])
    if level < FIRST_LEVEL or not (newest_ms or context.settings.center_backup_keep):
        return None
    now_ms = context.clock.wall_ms()
    age_hours = max(0, now_ms - newest_ms) // _HOUR_MS if newest_ms else None
    return CenterBackup(age_hours, (now_ms - (created_at_ms or now_ms)) // _HOUR_MS)
