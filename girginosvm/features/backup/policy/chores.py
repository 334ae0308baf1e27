"""Sends the steps of the backup policies that are this node's, and requests the restore tests of its VMs."""

from __future__ import annotations

from typing import Final

from girginosvm.features.backup.policy.plan import active_policies, plan_steps
from girginosvm.features.backup.policy.restore_tests import next_test
from girginosvm.features.cluster.chore.runner import Chore, Findings, LookAgain
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.state.reader import Reader

# While a window is open or due, pauses end and the working node can change without a change in any table.
_POLL_MS: Final = 10_000


def _due_steps(reader: Reader, node: str, now_ms: int) -> Findings:
    policies = active_policies(reader)
    yield from plan_steps(reader, policies, node, now_ms)
    for policy in policies:
        yield LookAgain(_POLL_MS if policy.ends_ms or policy.next_ms <= now_ms else policy.next_ms - now_ms)


def _due_test(reader: Reader, node: str, now_ms: int) -> Findings:
    """No test waits for one on an absent node, so a node without heartbeats would begin all of its tests at once."""
    if node not in reader.column(ABSENT_NODES_SQL) and (attempt := next_test(reader, node, now_ms)):
        yield attempt


POLICY_STEPS: Final = Chore(
    "backup_policy",
    on="each node",
    tables=("backup_policy", "backup_run", "center_backup", "cluster_restore"),
    every_s=60,
    due=_due_steps,
    repeat_s=5,  # a step changes nothing if the leader's clock is behind
)
RESTORE_TESTS: Final = Chore(
    "restore_test_schedule",
    on="each node",
    tables=("restore_test_status",),
    every_s=60,
    due=_due_test,
    ends_at_shutdown=True,
)
