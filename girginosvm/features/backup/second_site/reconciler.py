"""Sends the steps of the second sites that are due."""

from __future__ import annotations

from girginosvm.features.backup.second_site.steps import due_steps
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue


class SecondSiteReconciler:
    """Looks each minute, and whenever a scan or a restore test has ended, or a recovery key was added."""

    name = "second-site"
    watched_tables = ("second_site", "backup_scan", "backup_key", "restore_test_status")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        context = self._context
        if context.host_shutdown.has_begun():
            return None
        steps = await context.read(
            lambda db: list(due_steps(db, context.node, context.log_clock.now_ms(db.log_time_ms)))
        )
        for step in steps:
            with queue.isolate(f"second site {step.destination}"):
                await context.propose(step)
        return None
