"""Deletes the VM of a self-test that the end of the agent, or an error of the host, has left."""

from __future__ import annotations

from girginosvm.features.administration.selftest.trial_vm import TrialVm, selftest_lock
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue


class SelftestReconciler:
    """A round looks for one file, and asks the host only if that exists."""

    name = "selftest"
    watched_tables = ()
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round, after any test that is under way."""
        async with selftest_lock(self._context):
            await TrialVm(self._context).delete()
        return None
