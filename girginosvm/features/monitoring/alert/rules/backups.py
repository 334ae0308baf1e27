"""Rules about backups, their verification and their restore tests: what has failed, and what has not happened."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup.records import newest_backup_ms
from girginosvm.features.backup.check.records import WEEK_MS
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.records import Policy, all_policies
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import DAY_MS, Rule, Situation, command
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.records import Record

# A destination that is down concerns all VMs at once.
_MAX_ALERTS: Final = 10
# Two daily backups of the center can be almost this far apart.
_CENTER_AGE_MS: Final = 2 * DAY_MS
# Checks and restore tests run one after the other, so one that is due may have to wait.
GRACE_MS: Final = 3 * DAY_MS

_VM_OF_BACKUP: Final = "b.vm AS id, b.vm_name AS name, ifnull((SELECT node FROM vm WHERE vm.id = b.vm), '') AS node"
# One backup of each repository whose check has failed, is late, or has never begun. ``?2`` is the time before which it
# should have.
_UNVERIFIED: Final = f"""SELECT {_VM_OF_BACKUP}, b.id AS backup, min(b.taken_at_ms) AS oldest_ms, r.due_at_ms,
  (SELECT name FROM destination d WHERE d.id = b.destination) AS destination
FROM (SELECT destination, repository, due_at_ms FROM repository_schedule WHERE failed OR due_at_ms < ?2
  UNION ALL SELECT destination, repository, NULL FROM (SELECT DISTINCT destination, repository FROM vm_backup) o
  WHERE NOT EXISTS (SELECT 1 FROM repository_schedule s
    WHERE s.destination = o.destination AND s.repository = o.repository)) r
CROSS JOIN vm_backup b INDEXED BY vm_backup_repository ON b.destination = r.destination AND b.repository = r.repository
WHERE b.cluster = ?1 AND b.deleter = '' GROUP BY b.destination, b.repository
HAVING r.due_at_ms IS NOT NULL OR oldest_ms + {WEEK_MS} < ?2 ORDER BY name, id, destination"""
_DAMAGED: Final = f"""SELECT {_VM_OF_BACKUP} FROM vm_backup b WHERE damage <> '' AND deleter = ''
GROUP BY b.vm ORDER BY name, id"""
_NOT_COPIED: Final = """SELECT d.vm AS id, ifnull(vm.name, '') AS name, ifnull(vm.node, '') AS node,
  (SELECT name FROM destination WHERE id = d.destination) AS destination
FROM copy_debt d LEFT JOIN vm ON vm.id = d.vm WHERE d.has_failed
  OR NOT EXISTS (SELECT 1 FROM backup_copy c WHERE c.vm = d.vm AND c.policy = d.policy)
GROUP BY d.vm ORDER BY name, id"""
_FAILED_TESTS: Final = """SELECT vm.id, vm.name, vm.node, s.tested_ms AS at_ms FROM restore_test_status s
CROSS JOIN vm ON vm.id = s.vm WHERE s.result = 'failed' ORDER BY vm.name, vm.id, s.destination"""


class _Vm(Record, frozen=True, kw_only=True):
    id: str
    name: str
    node: str
    at_ms: int = 0
    backup: str = ""
    destination: str = ""


def _cause(situation: Situation, vm: _Vm, message: Message, advice: str) -> Cause:
    return Cause(
        resource="vm",
        object=vm.id,
        name=vm.name,
        node=vm.node,
        message=message,
        advice=command(advice),
        since_ms=vm.at_ms,
        is_hidden=vm.node in situation.lost_nodes,
    )


def _policies(situation: Situation) -> list[Policy]:
    return [policy for policy in all_policies(situation.db) if policy.settings.enabled]


def _overdue(situation: Situation) -> Iterator[Cause]:
    for policy in _policies(situation):
        if not policy.expected_ms:
            continue
        condition, time = selection.overdue(policy), _minute(policy.expected_ms)
        sql = f"SELECT id, name, node, ? AS at_ms FROM vm WHERE {condition.sql} ORDER BY name, id"
        for vm in situation.db.load(_Vm, sql, (policy.expected_ms, *condition.values)):
            message = phrase(
                "VM {name} has had no backup since the window of policy {policy} at {time}",
                name=vm.name,
                policy=policy.name,
                time=time,
            )
            yield _cause(situation, vm, message, f"girginosvm vm backup status --filter name={vm.name}")


def _minute(time_ms: int) -> str:
    return f"{rfc3339(time_ms)[:16].replace('T', ' ')} UTC"


def _center_overdue(situation: Situation) -> Iterator[Cause]:
    if (found := _why_center_is_overdue(situation)) is not None:
        advice = phrase("make a backup now, which shows the reason if it fails: girginosvm cluster backup run")
        yield Cause(
            resource="cluster", object="center", name="center", message=found[0], advice=advice, since_ms=found[1]
        )


def _why_center_is_overdue(situation: Situation) -> tuple[Message, int] | None:
    """Return the reason and its time. A cluster is as old as its first user."""
    db = situation.db
    for policy in _policies(situation):
        if policy.expected_ms and selection.lacks_center_backup(db, policy, policy.expected_ms):
            message = phrase(
                "the center has had no backup in the window of policy {policy} at {time}",
                policy=policy.name,
                time=_minute(policy.expected_ms),
            )
            return message, policy.expected_ms
    last_ms = newest_backup_ms(db, situation.cluster) or db.value("SELECT min(created_at_ms) FROM user")
    if last_ms and last_ms + _CENTER_AGE_MS <= situation.now_ms:
        return phrase("the center has had no backup for more than two days"), last_ms + _CENTER_AGE_MS
    return None


def _unverified(situation: Situation) -> Iterator[Cause]:
    for vm in situation.db.load(_Vm, _UNVERIFIED, (situation.cluster, situation.now_ms - GRACE_MS)):
        message = phrase(
            "the backups of VM {name} at {destination} have not been verified in time",
            name=vm.name,
            destination=vm.destination,
        )
        yield _cause(situation, vm, message, f"girginosvm vm backup verify {vm.backup}")


def _damaged(situation: Situation) -> Iterator[Cause]:
    for vm in situation.db.load(_Vm, _DAMAGED):
        message = phrase("VM {name} has damaged backups", name=vm.name)
        advice = "girginosvm vm backup list --filter state=damaged; girginosvm explain backup-damaged"
        yield _cause(situation, vm, message, advice)


def _not_copied(situation: Situation) -> Iterator[Cause]:
    advice = "girginosvm event list --filter kind=backup.copy-failed"
    for vm in situation.db.load(_Vm, _NOT_COPIED):
        if vm.id:
            message = phrase(
                "the newest backup of VM {name} was not copied to {destination}",
                name=vm.name,
                destination=vm.destination,
            )
            yield _cause(situation, vm, message, advice)
        else:
            message = phrase(
                "the newest backup of the center was not copied to {destination}", destination=vm.destination
            )
            yield Cause(resource="cluster", object="center", name="center", message=message, advice=command(advice))


def _failed_tests(situation: Situation) -> Iterator[Cause]:
    for vm in situation.db.load(_Vm, _FAILED_TESTS):
        message = phrase("the last restore test of VM {name} has failed", name=vm.name)
        yield _cause(situation, vm, message, "girginosvm event list --filter kind=vm.restore-test-failed")


def _untested(situation: Situation) -> Iterator[Cause]:
    """A VM without a backup has nothing to test. The first test is due soon after the first backup."""
    late_ms = situation.now_ms - GRACE_MS
    has_backup = (
        "EXISTS (SELECT 1 FROM vm_backup b INDEXED BY vm_backup_vm WHERE b.vm = vm.id AND b.destination = ? "
        "AND b.taken_at_ms < iif(s.tested_ms OR s.is_postponed, ?, ?))"
    )
    for policy in _policies(situation):
        if not (interval_ms := policy.settings.restore_test_ms):
            continue
        condition = (
            selection.selected(policy.settings.selection)
            .also("vm.created_at_ms < ? AND ifnull(s.tested_ms, 0) < ?", late_ms, late_ms - interval_ms)
            .also("ifnull(s.result, '') <> 'failed'")
            .also(has_backup, policy.destination, situation.now_ms, late_ms)
        )
        sql = (
            "SELECT vm.id, vm.name, vm.node FROM vm LEFT JOIN restore_test_status s ON s.vm = vm.id "
            f"AND s.destination = ? WHERE {condition.sql} ORDER BY vm.name, vm.id"
        )
        for vm in situation.db.load(_Vm, sql, (policy.destination, *condition.values)):
            message = phrase(
                "VM {name} has not had the restore test that policy {policy} asks for", name=vm.name, policy=policy.name
            )
            yield _cause(situation, vm, message, "girginosvm event list --filter kind=vm.restore-test-postponed")


def _paused(situation: Situation) -> Iterator[Cause]:
    if is_paused(situation.db):
        message = phrase("the restore of the center is not confirmed, so schedules and backup policies are paused")
        advice = command("girginosvm cluster restored")
        yield Cause(resource="cluster", object="restore", name="restore", message=message, advice=advice)


RULES: Final = (
    Rule(
        name="backup-overdue",
        description=phrase("a VM was not backed up in the last window of its backup policy"),
        severity="critical",
        delay_s=600,
        find=_overdue,
        overview="girginosvm vm backup status --filter state=overdue",
        interval_s=300,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="center-backup-overdue",
        description=phrase("the center has had no backup for two days, or in the last window of a policy"),
        severity="critical",
        delay_s=3600,
        find=_center_overdue,
        overview="girginosvm cluster backup list",
        interval_s=60,
    ),
    Rule(
        name="backups-paused",
        description=phrase("no backups are made, because a restore of the center is not confirmed"),
        severity="warning",
        delay_s=86_400,
        find=_paused,
        overview="girginosvm cluster restored",
        interval_s=60,
    ),
    Rule(
        name="backup-damaged",
        description=phrase("a verification has found damaged backups"),
        severity="critical",
        delay_s=0,
        find=_damaged,
        overview="girginosvm vm backup list --filter state=damaged",
        interval_s=60,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="backup-not-copied",
        description=phrase("a backup policy could not copy a backup to its second destination"),
        severity="warning",
        delay_s=600,
        find=_not_copied,
        overview="girginosvm event list --filter kind=backup.copy-failed",
        interval_s=300,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="verify-overdue",
        description=phrase("the weekly verification of backups has failed, or is three days late"),
        severity="warning",
        delay_s=6 * 3600,
        find=_unverified,
        overview="girginosvm event list --filter kind=vm.backup-check-failed",
        interval_s=900,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="restore-test-failed",
        description=phrase("the last restore test of a VM has failed"),
        severity="warning",
        delay_s=0,
        find=_failed_tests,
        overview="girginosvm event list --filter kind=vm.restore-test-failed",
        interval_s=300,
        limit=_MAX_ALERTS,
    ),
    Rule(
        name="restore-test-overdue",
        description=phrase("the restore test that a backup policy asks for is three days late"),
        severity="warning",
        delay_s=6 * 3600,
        find=_untested,
        overview="girginosvm event list --filter kind=vm.restore-test-postponed",
        interval_s=900,
        limit=_MAX_ALERTS,
    ),
)
