"""Deletes the files and forgets the credentials that no import needs."""

from __future__ import annotations

from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.transfer.vm_import import local_files
from girginosvm.features.transfer.vm_import.kept_credentials import import_credentials
from girginosvm.features.transfer.vm_import.task import tickets_in_use
from girginosvm.state.reader import Reader

_UNUSED_MS: Final = 2 * 3600 * 1000


class ImportReconciler:
    """Cleans up after imports, however they have ended, and after uploads that no import has followed."""

    name = "converter"
    watched_tables = ("ended_import",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        needed, ended = await self._context.read(_load)
        import_credentials(self._context).forget_all_but(needed)
        expired_ms = self._context.clock.wall_ms() - _UNUSED_MS
        for name, changed_ms in local_files.last_changes_ms(self._context).items():
            owner = name.partition(".")[0]
            if owner not in needed and (owner in ended or changed_ms < expired_ms):
                await local_files.remove_directory(self._context, name)
        return None


def _load(reader: Reader) -> tuple[set[str], set[str]]:
    """Return the VMs and tickets of the imports in progress, and those of the ended ones."""
    running = tickets_in_use(reader)
    ended = reader.mapping("SELECT id, task ->> '$.origin.ticket' FROM ended_import ORDER BY id")
    return {*running, *running.values()}, {*ended, *ended.values()}
