"""Schedules the restore tests of backup policies, one at a time in the cluster."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.backup.policy.plan import active_policies
from girginosvm.features.backup.policy.records import Policy
from girginosvm.features.backup.policy.selection import selected
from girginosvm.features.backup.policy.steps import Answer, NodeId, PolicyName, get_active_policy
from girginosvm.features.backup.restore_test.records import RETRY_MS, is_any_running
from girginosvm.features.backup.restore_test.service import attempt_test
from girginosvm.features.shared import activity
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_NEWEST_BACKUP: Final = """SELECT b.id FROM vm_backup b INDEXED BY vm_backup_vm
  WHERE b.vm = vm.id AND b.destination = ? AND b.damage = '' AND b.deleter = ''
  ORDER BY b.taken_at_ms DESC, b.id LIMIT 1"""
# A restore would wait for these, and fail if they take long.
_IS_LOCKED: Final = """SELECT 1 FROM backup_check c JOIN vm_backup b ON b.id = c.backup
  WHERE b.vm = vm.id AND c.stage IN ('repairing', 'pruning')"""


@action(
    "POST /v1/backup-policies/{policy}/restore-tests",
    permission="backuppolicy.report",
    summary="Start a restore test that a policy needs",
    audit="start a restore test for backup policy {policy}",
    response=Answer,
    levels=(3,),
)
class AttemptRestoreTest(Command, frozen=True, kw_only=True):
    """Sent by the node of the VM. Nothing happens unless the test is due and no other one runs."""

    policy: PolicyName
    node: NodeId
    vm: Annotated[str, field("ID of the VM.", min_length=1, max_length=64)]

    def apply(self, tx: Tx) -> Answer:
        policy = get_active_policy(tx, self.policy, self.node)
        if policy is None or is_any_running(tx):
            return {"changed": False}
        due = _most_overdue(tx, policy, self.node, tx.log_time_ms, only=self.vm)
        if due:
            attempt_test(tx, due[2])
        return {"changed": bool(due)}


def next_test(db: Database, node: str, now_ms: int) -> AttemptRestoreTest | None:
    """Return the command for the VM of this node that has waited longest for its test, if one can begin."""
    policies = active_policies(db)
    if not policies or is_any_running(db):
        return None
    due = [(found, policy.name) for policy in policies if (found := _most_overdue(db, policy, node, now_ms))]
    if not due:
        return None
    (_, vm, _), name = min(due)
    return AttemptRestoreTest(policy=name, node=node, vm=vm)


def _most_overdue(db: Database, policy: Policy, node: str, now_ms: int, only: str = "") -> tuple[int, str, str] | None:
    """Return a VM whose test is due: the time of its last attempt, its ID, and its newest intact backup."""
    interval_ms = policy.settings.restore_test_ms
    if not interval_ms:
        return None
    condition = (
        selected(policy.settings.selection)
        .also("vm.node = ?", node)
        .also("ifnull(s.attempted_ms, vm.created_at_ms) <= ?", now_ms - min(interval_ms, RETRY_MS))
        .also("(ifnull(s.result, '') IN ('', 'failed') OR s.tested_ms <= ?)", now_ms - interval_ms)
        .also(f"NOT {activity.has_work('vm.id', activity.BACKUP)} AND NOT EXISTS ({_IS_LOCKED})")
    )
    if only:
        condition = condition.also("vm.id = ?", only)
    row = db.one(
        f"SELECT ifnull(s.attempted_ms, 0) AS last_ms, vm.id, ({_NEWEST_BACKUP}) AS newest FROM vm "
        "LEFT JOIN restore_test_status s ON s.vm = vm.id AND s.destination = ? "
        f"WHERE {condition.sql} AND newest IS NOT NULL ORDER BY last_ms, vm.id LIMIT 1",
        (policy.destination, policy.destination, *condition.values),
    )
    return (row["last_ms"], row["id"], row["newest"]) if row else None
