"""The lines about backups: those of VMs and of the center, the recovery key, and the restore test."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from girginosvm.features.backup.destination.key_state import key_state
from girginosvm.features.backup.destination.records import all_destinations
from girginosvm.features.backup.destination.state import DestinationState, failing_destinations
from girginosvm.features.backup.policy import selection, status
from girginosvm.features.backup.policy.records import Policy, all_policies
from girginosvm.features.backup.restore_test.records import is_any_running
from girginosvm.features.monitoring.checklist.responses import ChecklistLine, LineName
from girginosvm.features.monitoring.checklist.texts import line
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.selector import count_vms
from girginosvm.state.reader import Reader

BACKUP_LINES: Final[tuple[LineName, ...]] = ("backups", "center-backup", "recovery-key", "restore-test")
_DAY_MS: Final = 86_400_000
_RECENT_BACKUP_MS: Final = 8 * _DAY_MS  # a weekly policy stays within it
_RECENT_TEST_DAYS: Final = 35  # policies test every 30 days by default
_IN_LIST: Final = "IN (SELECT value FROM json_each(?))"
_FAILED_ATTEMPTS: Final = f"""SELECT count(DISTINCT vm.id) AS count, min(vm.name) AS name
FROM backup_attempt a CROSS JOIN operation o ON o.id = a.operation CROSS JOIN vm ON vm.id = a.vm
JOIN backup_policy p ON p.name = a.policy WHERE o.state = 'failed' AND a.policy {_IN_LIST}
AND NOT EXISTS (SELECT 1 FROM vm_backup b INDEXED BY vm_backup_vm
  WHERE b.vm = a.vm AND b.taken_at_ms > a.at_ms AND b.destination = p.destination)"""
_TEST_RESULTS: Final = f"""SELECT result, count(DISTINCT vm.id) AS count, min(vm.name) AS name, vm.id AS vm
FROM restore_test_status s CROSS JOIN vm ON vm.id = s.vm
WHERE s.destination {_IN_LIST} AND (result = 'failed' OR tested_ms >= ?) GROUP BY result ORDER BY result"""


class _Setup(NamedTuple):
    """The enabled policies, and the destinations outside the hosts: by ID the names of those that can be read, and
    those that fail on all nodes."""

    policies: list[Policy]
    reachable: dict[str, str]
    failing: list[DestinationState]
    writable: str  # the name of a reachable one that takes backups, or an empty text

    @property
    def reachable_json(self) -> str:
        return msgspec.json.encode(sorted(self.reachable)).decode()

    def leaves_hosts(self, policy: Policy) -> bool:
        """Return whether a policy sends its backups, or copies of them, to a reachable destination."""
        copy = policy.settings.copy
        return policy.destination in self.reachable or bool(copy and copy.destination in self.reachable)


def backup_lines(reader: Reader) -> list[ChecklistLine]:
    """Return the four lines."""
    if not reader.has_table("vm_backup"):
        return [line(name, "open", "backups.low-level") for name in BACKUP_LINES]
    failing = {each.id: each for each in failing_destinations(reader).values() if each.fails_on()}
    away = {each.id for each in failing.values() if each.is_unreadable()}
    outside = [row for row in all_destinations(reader) if not row.is_on_own_disk]
    setup = _Setup(
        policies=[policy for policy in all_policies(reader) if policy.settings.enabled],
        reachable={row.id: row.name for row in outside if row.id not in away},
        failing=[failing[row.id] for row in outside if row.id in failing],
        writable=next((row.name for row in outside if row.id not in failing and row.settings.may_write), ""),
    )
    states = status.count_states(reader, setup.policies, reader.log_time_ms - _RECENT_BACKUP_MS)
    states.pop("not-wanted", None)
    if states:
        backups, test = _obstacle(reader, setup) or _vm_backups(reader, setup, states), _restore_test(reader, setup)
    else:
        backups = line("backups", "not-applicable", "backups.no-vms")
        test = line("restore-test", "not-applicable", "backups.no-vms")
    return [backups, _center_backup(reader, setup), _recovery_key(reader), test]


def _obstacle(reader: Reader, setup: _Setup) -> ChecklistLine | None:
    """Return the line of the backups if something keeps all of them from leaving the hosts."""
    if is_paused(reader):
        return line("backups", "open", "backups.paused", "confirm-restore")
    for each in (*status.failing_policy_destinations(reader), *(() if setup.writable else setup.failing)):
        code, nodes = (
            "backups.some-nodes" if each.only_on else f"backups.{each.state}",
            ", ".join(each.only_on.values()),
        )
        return line("backups", "open", code, *_retry_step(each), name=each.name, time=each.time, nodes=nodes)
    return None if setup.writable else line("backups", "open", "backups.no-destination", "add-destination")


def _retry_step(destination: DestinationState) -> tuple[str, str]:
    return "scan-destination" if destination.is_from_scan else "test-destination", destination.name


def _vm_backups(reader: Reader, setup: _Setup, states: dict[str, status.StateCount]) -> ChecklistLine:
    names = msgspec.json.encode([policy.name for policy in setup.policies]).decode()
    failed = reader.all(_FAILED_ATTEMPTS, (names,))[0]
    if failed["count"]:
        return line("backups", "open", "backups.failed", "show-backups", **failed)
    if gap := states.get("no-policy"):
        return line("backups", "open", "backups.no-policy", "create-policy", setup.writable, **gap.values)
    leaving = [policy for policy in setup.policies if setup.leaves_hosts(policy)]
    late = [states[state] for state in ("own-disk", "overdue", "unreachable", "waiting") if state in states]
    if late:
        count, first = sum(gap.vm_count for gap in late), late[0]
        policy = next((policy for policy in leaving if _selects(reader, policy, first.vm)), None)
        if policy and policy.is_open(reader.log_time_ms):
            return line("backups", "running", "backups.running", "show-backups", count=count)
        step = ("run-policy", policy.name) if policy else ("create-policy", setup.writable)
        if "own-disk" in states:
            return line("backups", "open", "backups.own-disk", *step, **first.values)
        return line("backups", "open", "backups.overdue", *step, count=count, name=first.name)
    if gap := states.get("unsupported"):
        return line("backups", "open", "backups.unsupported", "show-backups", **gap.values)
    if new := states.get("scheduled"):
        return _first_backups(reader, leaving, new, has_others="ok" in states)
    return line("backups", "ok", "backups.ok", count=states["ok"].vm_count)


def _first_backups(
    reader: Reader, policies: list[Policy], new: status.StateCount, *, has_others: bool
) -> ChecklistLine:
    """New VMs do not reopen the line. It is not green before any backup has shown that the policies work."""
    if has_others:
        return line("backups", "ok", "backups.ok-soon", **new.values)
    policy = next((policy for policy in policies if _selects(reader, policy, new.vm)), None)
    if policy is None:
        return line("backups", "running", "backups.first", "show-backups", **new.values)
    if policy.is_open(reader.log_time_ms):
        return line("backups", "running", "backups.running", "show-backups", count=new.vm_count)
    return line("backups", "running", "backups.first", "run-policy", policy.name, **new.values)


def _selects(reader: Reader, policy: Policy, vm: str) -> bool:
    return bool(count_vms(reader, selection.selected(policy.settings.selection).also("vm.id = ?", vm)))


def _center_backup(reader: Reader, setup: _Setup) -> ChecklistLine:
    policies = [policy for policy in setup.policies if policy.settings.selection.center and setup.leaves_hosts(policy)]
    missed = [each for each in policies if selection.lacks_center_backup(reader, each, each.expected_ms)]
    missed = [policy for policy in missed if policy.expected_ms]
    sql = f"""SELECT state, min(destination) FROM center_backup WHERE destination {_IN_LIST}
    AND (state = 'running' OR taken_at_ms >= ?) GROUP BY state ORDER BY state"""
    found = reader.mapping(sql, (setup.reachable_json, reader.log_time_ms - _RECENT_BACKUP_MS))
    if "ready" in found and not missed:
        return line("center-backup", "ok", "center-backup.ok", name=setup.reachable[found["ready"]])
    if "running" in found:
        return line("center-backup", "running", "center-backup.running")
    if is_paused(reader):
        step = ("confirm-restore", "")
    elif policies:
        step = ("run-policy", (missed or policies)[0].name)
    elif setup.writable:
        step = ("create-policy", setup.writable)
    elif setup.failing:
        step = _retry_step(setup.failing[0])
    else:
        step = ("add-destination", "")
    return line("center-backup", "open", "center-backup.none", *step)


def _recovery_key(reader: Reader) -> ChecklistLine:
    key = key_state(reader)
    if key is None or not key.is_confirmed:
        return line("recovery-key", "open", "recovery-key.unconfirmed", "confirm-key")
    if key.waiting:
        return line("recovery-key", "open", "recovery-key.waiting", "confirm-new-key", key.waiting)
    if key.known_to:
        return line("recovery-key", "open", "recovery-key.known", "rotate-key", names=", ".join(key.known_to))
    return line("recovery-key", "ok", "recovery-key.ok")


def _restore_test(reader: Reader, setup: _Setup) -> ChecklistLine:
    """Only tests of existing VMs at a reachable destination outside the hosts count."""
    days = _RECENT_TEST_DAYS
    rows = reader.all(_TEST_RESULTS, (setup.reachable_json, reader.log_time_ms - days * _DAY_MS))
    results = {row["result"]: row for row in rows}
    failed = results.get("failed")
    if not failed and (passed := results.get("passed")):
        return line("restore-test", "ok", "restore-test.ok", name=passed["name"], days=days)
    if is_any_running(reader):
        return line("restore-test", "running", "restore-test.running")
    backup = _backup_to_test(reader, setup, failed["vm"] if failed else "")
    step = ("test-restore", backup) if backup else ("", "")
    if failed:
        return line("restore-test", "open", "restore-test.failed", *step, count=failed["count"], name=failed["name"])
    if silent := results.get("unconfirmed"):
        return line("restore-test", "unknown", "restore-test.unconfirmed", *step, name=silent["name"])
    if not backup:
        return line("restore-test", "open", "restore-test.no-backup")
    return line("restore-test", "open", "restore-test.none", *step, days=days)


def _backup_to_test(reader: Reader, setup: _Setup, vm: str) -> str:
    """Return a new intact backup, of this VM if one is given. One with a guest agent is preferred, as it can pass."""
    if not setup.reachable:
        return ""
    index, condition = ("vm_backup_vm", "b.vm = ?") if vm else ("vm_backup_time", "b.vm <> ?")
    newest = f"""SELECT id, consistency, taken_at_ms FROM vm_backup b INDEXED BY {index} WHERE {condition}
    AND destination {_IN_LIST} AND damage = '' AND deleter = '' AND EXISTS (SELECT 1 FROM vm WHERE vm.id = b.vm)
    ORDER BY taken_at_ms DESC, id DESC LIMIT {1 if vm else 100}"""
    sql = f"SELECT id FROM ({newest}) ORDER BY consistency <> 'frozen', taken_at_ms DESC, id LIMIT 1"
    return reader.value(sql, (vm, setup.reachable_json)) or ""
