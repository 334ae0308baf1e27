"""Asks for the deletion of this node's retained disks when their time is over."""

from __future__ import annotations

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool.expiry import ExpireDisks, expired_disks
from girginosvm.state.reader import Reader


class DiskExpiryReconciler:
    """This node's clock only says when to ask. The storage reconciler then deletes the files."""

    name = "disk_expiry"
    watched_tables = ("disk_kept", "cluster_restore")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Propose the deletion if a disk is due."""
        if await self._context.read(self._is_due):
            await self._context.propose(ExpireDisks(node=self._context.node))
        return None

    def _is_due(self, reader: Reader) -> bool:
        return bool(expired_disks(reader, self._context.node, self._context.log_clock.now_ms(reader.log_time_ms)))
