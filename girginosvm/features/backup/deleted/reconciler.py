"""Proposes the purge of deleted backups when it is due."""

from __future__ import annotations

from typing import Final

from girginosvm.features.backup.deleted.purge import PurgeDeletedBackups, next_purge_ms
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_TURN_MS: Final = 15_000  # the first node proposes it; each further one waits this much longer
_PAUSE_S: Final = 1.0


class PurgeReconciler:
    """This node's clock only says when to ask. The log decides by its own time."""

    name = "backup_purge"
    watched_tables = ("deleted_backup", "cluster_restore")
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Returns the seconds until the next round, or None to wait for a change."""
        wait_ms = await self._context.read(self._wait_ms)
        if wait_ms is None or wait_ms > 0:
            return wait_ms and min(wait_ms / 1000, self.resync_s)
        await self._context.propose(PurgeDeletedBackups(node=self._context.node))
        return _PAUSE_S

    def _wait_ms(self, reader: Reader) -> int | None:
        if (due_ms := next_purge_ms(reader)) is None:
            return None
        nodes = reader.column("SELECT id FROM node ORDER BY id IN (SELECT node FROM node_away), id")
        if self._context.node not in nodes:
            return None
        turn_ms = nodes.index(self._context.node) * _TURN_MS
        return due_ms + turn_ms - self._context.log_clock.now_ms(reader.log_time_ms)
