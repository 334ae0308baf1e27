"""Sends the steps of the backup policies that are this node's."""

from __future__ import annotations

from typing import Final

from girginosvm.features.backup.policy.plan import Step, active_policies, plan_steps
from girginosvm.features.backup.policy.restore_tests import next_test
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# While a window is open or due, pauses end and other nodes miss their turn without a change in any table.
_POLL_MS: Final = 10_000
# A step that has changed nothing, as when the leader's clock is behind, is not sent again before this.
_REPEAT_MS: Final = 5_000


class BackupPolicyReconciler:
    """Opens and closes windows, requests the backups of this node's VMs, and applies the retention."""

    name = "backup_policy"
    watched_tables = ("backup_policy", "backup_run", "center_backup", "cluster_restore")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._sent_ms: dict[Step, int] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Send what is due. Returns the seconds until the next round, or None without a policy."""
        steps, wait_ms = await self._context.read(self._load)
        now_ms = self._context.clock.monotonic_ms()
        self._sent_ms = {
            step: at_ms for step, at_ms in self._sent_ms.items() if now_ms < at_ms + _REPEAT_MS and step in steps
        }
        for step in steps:
            if step not in self._sent_ms:
                self._sent_ms[step] = now_ms
                with queue.isolate(f"backup policy {step.policy}"):
                    await self._context.propose(step)
        if steps:
            return _REPEAT_MS / 1000
        return None if wait_ms is None else wait_ms / 1000

    def _load(self, reader: Reader) -> tuple[list[Step], int | None]:
        now_ms, policies = self._context.log_clock.now_ms(reader.log_time_ms), active_policies(reader)
        waits_ms = (
            _POLL_MS if policy.ends_ms or policy.next_ms <= now_ms else policy.next_ms - now_ms for policy in policies
        )
        return plan_steps(reader, policies, self._context.node, now_ms), min(waits_ms, default=None)


class RestoreTestScheduler:
    """Looks each minute for a VM of this node whose restore test is due."""

    name = "restore_test_schedule"
    watched_tables = ("restore_test_status",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Request at most one test."""
        context = self._context
        if context.host_shutdown.has_begun():
            return None
        attempt = await context.read(lambda db: next_test(db, context.node, context.log_clock.now_ms(db.log_time_ms)))
        if attempt is not None:
            await context.propose(attempt)
        return None
