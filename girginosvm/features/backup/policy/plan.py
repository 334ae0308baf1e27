"""Decides which steps of the policies a node has to send. It only reads."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.backup.jobs import MAX_LONG_JOBS
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.deleted_vms import ExpireBackups, expired_backups
from girginosvm.features.backup.policy.records import CENTER, Policy, all_policies
from girginosvm.features.backup.policy.steps import (
    ApplyRetention,
    AttemptPolicyBackup,
    CloseBackupWindow,
    OpenBackupWindow,
)
from girginosvm.features.backup.vm_backup import runs
from girginosvm.features.backup.vm_backup.records import BackupRun
from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.selector import count_vms
from girginosvm.state.records import Database

Step = OpenBackupWindow | CloseBackupWindow | AttemptPolicyBackup | ApplyRetention | ExpireBackups

# One backup more than can run, so that a free worker finds the next one. The other VMs stay free for their users.
MAX_REQUESTED: Final = MAX_LONG_JOBS + 1


def active_policies(db: Database) -> list[Policy]:
    """Return the policies that run."""
    policies = [policy for policy in all_policies(db) if policy.settings.enabled]
    return [] if policies and is_paused(db) else policies


def plan_steps(db: Database, policies: list[Policy], node: str, now_ms: int) -> list[Step]:
    """Return what the node has to send now, in this order."""
    if not policies or find_node(db, node) is None:
        return []
    steps: list[Step] = list(_retentions(db, policies, node))
    for policy in policies if working_node(db) == node else ():
        steps += _window_steps(db, policy, node, now_ms)
        if expired_backups(db, policy):
            steps.append(ExpireBackups(policy=policy.name, node=node))
    return steps + _vm_backups(db, [policy for policy in policies if policy.is_open(now_ms)], node, now_ms)


def _retentions(db: Database, policies: list[Policy], node: str) -> Iterator[ApplyRetention]:
    names = {policy.name for policy in policies}
    for row in db.all(
        "SELECT a.policy, a.vm FROM backup_attempt a JOIN operation o ON o.id = a.operation "
        "WHERE a.node = ? AND o.state = 'done' ORDER BY a.policy, a.vm",
        (node,),
    ):
        if row["policy"] in names:
            yield ApplyRetention(policy=row["policy"], node=node, vm=row["vm"])


def _window_steps(db: Database, policy: Policy, node: str, now_ms: int) -> Iterator[Step]:
    if not policy.ends_ms:
        if policy.next_ms <= now_ms:
            yield OpenBackupWindow(policy=policy.name, node=node)
    elif min(policy.ends_ms, policy.next_ms) <= now_ms or _is_complete(db, policy):
        missing = count_vms(db, selection.remaining(policy))
        yield CloseBackupWindow(policy=policy.name, node=node, opened_ms=policy.opened_ms, missing_vms=missing)
    elif policy.is_open(now_ms) and policy.opened_ms <= now_ms and selection.is_center_due(db, policy, now_ms):
        # The archive is written when the window opens, and again when its VMs are done.
        is_first = selection.lacks_center_backup(db, policy, policy.opened_ms)
        if is_first or selection.has_tried_all(db, policy):
            yield AttemptPolicyBackup(policy=policy.name, node=node, vm=CENTER)


def _is_complete(db: Database, policy: Policy) -> bool:
    if db.one("SELECT 1 FROM backup_run WHERE policy = ? LIMIT 1", (policy.name,)):
        return False  # this spares the search through all VMs for most of the window
    if selection.has_outdated_archive(db, policy):
        return False
    missing = selection.remaining(policy)
    return not selection.lacks_center_backup(db, policy, policy.opened_ms) and not db.one(
        f"SELECT 1 FROM vm WHERE {missing.sql} LIMIT 1", missing.values
    )


def _vm_backups(db: Database, policies: list[Policy], node: str, now_ms: int) -> list[Step]:
    """Fill the node's queue, beginning with the VM whose last backup is the oldest."""
    if not policies:
        return []
    requested = db.load(BackupRun, "SELECT * FROM backup_run WHERE node = ? ORDER BY vm", (node,))
    # A backup that waits for other work on its VM holds no other one back.
    room = MAX_REQUESTED - sum(bool(run.attempts) or runs.can_begin(db, run) for run in requested)
    if room <= 0:
        return []
    steps: dict[str, Step] = {}
    for due in sorted(due for policy in policies for due in selection.due_vms(db, policy, node, now_ms)):
        steps.setdefault(due.vm, AttemptPolicyBackup(policy=due.policy, node=node, vm=due.vm))
    return list(steps.values())[:room]
