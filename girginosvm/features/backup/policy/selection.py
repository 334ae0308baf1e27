"""Finds the VMs that a policy selects, and those that still need a backup."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.features.backup.policy.records import CENTER, Policy, Selection
from girginosvm.features.backup.restore_test.records import TEMPORARY_VMS
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL
from girginosvm.features.shared import activity, selector
from girginosvm.features.shared.selector import Condition
from girginosvm.state.records import Database
from girginosvm.state.versions import since

FIRST_PAUSE_MS: Final = 5 * 60_000
LONGEST_PAUSE_MS: Final = 60 * 60_000
# The pause after an attempt ``a`` with the operation ``o`` is over. It doubles with each attempt in the window.
_PAUSE_IS_OVER: Final = (
    f"ifnull(o.finished_at_ms, a.at_ms) + min({FIRST_PAUSE_MS} << min(a.count - 1, 10), {LONGEST_PAUSE_MS}) <= ?"
)


class DueVm(NamedTuple):
    """A VM that a policy has to back up. Tuples sort in the order in which their backups begin."""

    last_backup_ms: int  # at the policy's destination; 0 if it has none
    policy: str
    vm: str


def selected(selection: Selection, *, with_unfinished: bool = False) -> Condition:
    """Return the condition for the selected VMs. Adopted ones cannot be backed up, and temporary ones need not."""
    left_out = TEMPORARY_VMS if with_unfinished else f"{TEMPORARY_VMS} UNION ALL {activity.vms_with(activity.IMPORT)}"
    usable = Condition(f"vm.doomed = '' AND NOT vm.adopted AND vm.id NOT IN ({left_out})")
    chosen = selector.condition(selection.selector)
    return usable if selection.all else usable.also(chosen.sql, *chosen.values)


def remaining(policy: Policy) -> Condition:
    """Return the condition for the VMs that the open window has not backed up yet.

    Only its own backups count: those of another policy are deleted by other rules.
    """
    return _without_backup(policy, policy.opened_ms, Condition("b.policy = ?", (policy.name,)))


def overdue(policy: Policy) -> Condition:
    """Return the condition for the VMs whose newest backup is older than the last window, whoever made it."""
    owed = in_last_window(policy)
    return _without_backup(policy, policy.expected_ms, Condition("true")).also(owed.sql, *owed.values)


def in_last_window(policy: Policy) -> Condition:
    """Return the condition that a VM was selected when the last window began. Without a roster, each VM counts."""
    return Condition(
        "(NOT EXISTS (SELECT 1 FROM backup_roster WHERE policy = ? AND since_ms <= ?) "
        "OR EXISTS (SELECT 1 FROM backup_roster_vm r WHERE r.policy = ? AND r.vm = vm.id AND r.since_ms <= ?))",
        (policy.name, policy.expected_ms) * 2,
    )


def _without_backup(policy: Policy, since_ms: int, counted: Condition) -> Condition:
    return selected(policy.settings.selection).also(
        "vm.created_at_ms <= ? AND NOT EXISTS (SELECT 1 FROM vm_backup b INDEXED BY vm_backup_vm WHERE b.vm = vm.id "
        f"AND b.taken_at_ms >= ? AND b.destination = ? AND b.damage = '' AND b.deleter = '' AND {counted.sql})",
        since_ms,
        since_ms,
        policy.destination,
        *counted.values,
    )


def due_vms(db: Database, policy: Policy, node: str, now_ms: int, *, only: str = "") -> list[DueVm]:
    """Return the VMs of a node for which an open window can request a backup now; with ``only``, at most that one."""
    condition = (
        remaining(policy)
        .also("vm.node = ?", node)
        .also(f"NOT {activity.has_work('vm.id', activity.BACKUP)}")
        .also(
            "NOT EXISTS (SELECT 1 FROM backup_attempt a LEFT JOIN operation o ON o.id = a.operation "
            f"WHERE a.policy = ? AND a.vm = vm.id AND a.at_ms >= ? AND NOT {_PAUSE_IS_OVER})",
            policy.name,
            policy.opened_ms,
            now_ms,
        )
    )
    if only:
        condition = condition.also("vm.id = ?", only)
    rows = db.all(
        "SELECT id, (SELECT max(taken_at_ms) FROM vm_backup b INDEXED BY vm_backup_vm WHERE b.vm = vm.id "
        f"AND b.destination = ? AND b.damage = '') AS last_ms FROM vm WHERE {condition.sql} ORDER BY id",
        (policy.destination, *condition.values),
    )
    return [DueVm(row["last_ms"] or 0, policy.name, row["id"]) for row in rows]


def lacks_center_backup(db: Database, policy: Policy, since_ms: int) -> bool:
    """Return whether the policy selects the center, and has made no backup of it since that time.

    The time of an archive is by the clock of its node, so that of its operation is preferred.
    """
    return policy.settings.selection.center and not db.one(
        "SELECT 1 FROM center_backup b LEFT JOIN operation o ON o.id = b.operation WHERE b.policy = ? "
        "AND b.destination = ? AND b.state = 'ready' AND ifnull(o.created_at_ms, b.taken_at_ms) >= ? LIMIT 1",
        (policy.name, policy.destination, since_ms),
    )


@since(level=4, before=lambda *_: False)
def has_outdated_archive(db: Database, policy: Policy) -> bool:
    """Return whether the policy has backed up a VM since its last archive, which so lists backups that are gone."""
    return policy.settings.selection.center and bool(
        db.value(
            "SELECT 1 FROM vm_backup INDEXED BY vm_backup_order WHERE policy = ?1 AND destination = ?2 "
            "AND created_index > (SELECT max(created_index) FROM center_backup WHERE policy = ?1 AND destination = ?2 "
            "AND state = 'ready') LIMIT 1",
            (policy.name, policy.destination),
        )
    )


def has_tried_all(db: Database, policy: Policy) -> bool:
    """Return whether each VM on a reachable node has had its attempt in the open window, and its retention."""
    untried = remaining(policy).also(
        f"vm.node NOT IN ({ABSENT_NODES_SQL}) AND NOT EXISTS "
        "(SELECT 1 FROM backup_attempt a WHERE a.policy = ? AND a.vm = vm.id AND a.at_ms >= ?)",
        policy.name,
        policy.opened_ms,
    )
    return not db.one(
        "SELECT 1 FROM backup_attempt a JOIN operation o ON o.id = a.operation WHERE a.policy = ? "
        f"AND o.state <> 'failed' AND a.node NOT IN ({ABSENT_NODES_SQL}) LIMIT 1",
        (policy.name,),
    ) and not db.one(f"SELECT 1 FROM vm WHERE {untried.sql} LIMIT 1", untried.values)


def is_center_due(db: Database, policy: Policy, now_ms: int) -> bool:
    """Return whether an open window can request a backup of the center now. One on an unreachable node has failed."""
    is_needed = lacks_center_backup(db, policy, policy.opened_ms) or has_outdated_archive(db, policy)
    return is_needed and not db.one(
        "SELECT 1 FROM backup_attempt a LEFT JOIN operation o ON o.id = a.operation WHERE a.policy = ? AND a.vm = ? "
        f"AND (o.state = 'running' AND a.node NOT IN ({ABSENT_NODES_SQL}) "
        f"OR a.at_ms >= ? AND NOT {_PAUSE_IS_OVER})",
        (policy.name, CENTER, policy.opened_ms, now_ms),
    )
