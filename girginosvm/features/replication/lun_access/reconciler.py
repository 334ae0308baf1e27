"""Keeps this node admitted to the LUNs of its cluster, and fences the nodes from which the log has taken one."""

from __future__ import annotations

from typing import TYPE_CHECKING

from girginosvm.features.replication.lun_access.node_log import lun_log
from girginosvm.features.replication.lun_access.records import lun_pools
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

if TYPE_CHECKING:
    from girginosvm.features.replication.lun_access.pool_work import Rows


class LunReconciler:
    """A round asks neither libvirt nor the array, so that nothing delays a fence."""

    name = "lun_access"
    watched_tables = (
        *("shared_pool", "disk_client", "lun_state", "lun_volume", "lun_turn", "node_away"),
        *own_vms("vm_disk", "vm_migration", "vm_leftover"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context, self._log = context, lun_log(context)
        context.host.shared_pools.set_lun_log(self._log)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until a fence or the end of a volume is due."""
        pools = await self._context.read(self._load)
        for subject in queue.active():
            if subject.partition(" ")[0] not in pools:
                queue.cancel(subject)
        waits_s = [self._log.work_for(path).start(rows, queue) for path, rows in pools.items()]
        return min(filter(None, waits_s), default=None)

    def _load(self, reader: Reader) -> dict[str, Rows]:
        pools, node = lun_pools(reader), self._context.node
        if not pools or reader.one("SELECT 1 FROM member WHERE id = ? AND witness", (node,)):
            return {}
        from girginosvm.features.replication.lun_access.pool_work import load_rows  # most nodes have no LUN

        return {pool.path: load_rows(reader, pool, self._context) for pool in pools}
