"""Continues the batches whose VMs do not fit into one log entry."""

from __future__ import annotations

from girginosvm.features.administration.batch.restores import ContinueRestores
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue

_DUE = """SELECT batch FROM batch_restore
  WHERE ? = (SELECT id FROM node ORDER BY id IN (SELECT node FROM node_away), id LIMIT 1) ORDER BY batch"""


class BatchRestoreReconciler:
    """The first reachable node sends one entry for each batch, which starts the next round."""

    name = "batch-restores"
    watched_tables = ("batch_restore", "node_away")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        context = self._context
        for batch in await context.read(lambda reader: reader.column(_DUE, (context.node,))):
            await context.propose(ContinueRestores(batch=batch, node=context.node))
        return None
