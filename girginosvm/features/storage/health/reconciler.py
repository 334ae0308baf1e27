"""Scans the disks of this node at fixed times, and reports each change of a state."""

from __future__ import annotations

from typing import Final

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.health.commands import MAX_PARTS, ReportStorageHealth
from girginosvm.features.storage.health.monitor import node_health
from girginosvm.features.storage.health.records import SEVERITY, StoragePart, reported_parts
from girginosvm.state.reader import Reader

SCAN_INTERVAL_S: Final = 300
_RETRY_S: Final = 60


class StorageHealthReconciler:
    """A new pool, or one whose problem changes, starts a scan at once."""

    name = "storage_health"
    watched_tables = ("pool", "pool_found", "member")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._max_age_s = SCAN_INTERVAL_S

    async def reconcile(self, queue: WorkQueue) -> None:
        """Run one round."""
        health = await node_health(self._context, self._max_age_s)
        self._max_age_s = _RETRY_S if health.at_ms is None else SCAN_INTERVAL_S
        # The database does not tell when a witness is unreachable, so its "ok" could be old without anyone knowing.
        lists_disks = not self._context.settings.witness
        parts = [a.part for a in health.parts if a.part.state != "ok" or (lists_disks and a.part.kind == "disk")]
        parts = sorted(parts, key=lambda part: -SEVERITY[part.state])[:MAX_PARTS]
        parts.sort(key=lambda part: (part.kind, part.key))
        reported = await self._context.read(self._last_report)
        if reported is not None and parts != reported:
            await self._context.propose(ReportStorageHealth(node=self._context.node, parts=tuple(parts)))

    def _last_report(self, reader: Reader) -> list[StoragePart] | None:
        """Return None while the cluster takes no report from this node."""
        node = self._context.node
        is_known = reader.one("SELECT 1 FROM node WHERE id = ?1 UNION SELECT 1 FROM member WHERE id = ?1", (node,))
        return reported_parts(reader, node) if is_known and reader.has_table("storage_health") else None
