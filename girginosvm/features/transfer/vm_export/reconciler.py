"""Lets the exports of this node expire, and deletes the files that neither an export nor a task needs."""

from __future__ import annotations

import contextlib

from girginosvm.core.errors import NotFound
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.transfer.vm_export.commands import ExpireExport
from girginosvm.features.transfer.vm_export.pieces import delete_pieces, stored_exports
from girginosvm.features.transfer.vm_export.tasks import ExportTask
from girginosvm.state.reader import Reader


class ExportReconciler:
    """Frees the space of exports, however they have ended."""

    name = "vm_export"
    watched_tables = ("vm_export",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. The files are listed first, so that the database has the task of each new one."""
        stored = stored_exports(self._context)
        expiries, unfinished = await self._context.read(self._load)
        for export in sorted(stored - {*expiries, *unfinished}):
            with queue.isolate(export):
                await delete_pieces(self._context, export)
        for export, expires_at_ms in expiries.items():
            if expires_at_ms <= self._context.log_clock.now_ms():
                with contextlib.suppress(NotFound):
                    await self._context.propose(ExpireExport(export=export))
        return None

    def _load(self, reader: Reader) -> tuple[dict[str, int], list[str]]:
        self._context.log_clock.record_timestamp(reader.log_time_ms)
        return (
            reader.mapping("SELECT id, expires_at_ms FROM vm_export WHERE node = ? ORDER BY id", (self._context.node,)),
            reader.column("SELECT task ->> 'export' FROM vm_task WHERE kind = ? ORDER BY vm", (ExportTask.kind,)),
        )
