"""Finds the VMs that have no recent backup, or none that outlasts their host."""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses
from girginosvm.features.backup.destination.records import all_destinations, get_destination
from girginosvm.features.backup.destination.state import DestinationState, failing_destinations, unreadable_destinations
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.records import CENTER, Policy, all_policies
from girginosvm.features.shared import activity
from girginosvm.features.shared.selector import Condition, count_vms, has_tag
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.sqlite import Row

# Says of a VM that it needs no backup. It does not take the VM out of a policy.
NO_BACKUP_TAG: Final = "no-backup"
_COLUMNS: Final = {
    **{name: name for name in ("id", "name", "project", "node", "state", "policies")},
    "last_backup_at": "last_backup_ms",
}
_SQL: Final = f"""SELECT *, CASE WHEN policies = '' AND is_exempt THEN 'not-wanted' WHEN adopted THEN 'unsupported'
  WHEN policies = '' THEN 'no-policy' WHEN is_overdue THEN 'overdue' WHEN is_unreachable THEN 'unreachable'
  WHEN last_backup_ms = 0 THEN 'waiting' WHEN leaves_host THEN 'ok' ELSE 'own-disk' END AS state
FROM (SELECT vm.id, vm.created_index, vm.name, vm.project, vm.adopted, vm.node AS node_id,
  {has_tag(NO_BACKUP_TAG)} AS is_exempt,
  (SELECT name FROM node WHERE node.id = vm.node) AS node, trim({{policies}}) AS policies,
  {{is_overdue}} AS is_overdue, {{is_unreachable}} AS is_unreachable, {{leaves_host}} AS leaves_host,
  ifnull((SELECT max(taken_at_ms) FROM vm_backup b WHERE b.vm = vm.id AND b.damage = ''), 0) AS last_backup_ms
  FROM vm WHERE vm.doomed = ''
    AND vm.id NOT IN ({activity.vms_with(activity.RESTORE_TEST, activity.IMPORT)})
    AND vm.id NOT IN (SELECT id FROM selftest_object))"""
# The parameter is a list of destinations in JSON.
_HAS_BACKUP_AT: Final = """EXISTS (SELECT 1 FROM vm_backup b INDEXED BY vm_backup_vm WHERE b.vm = vm.id
  AND b.damage = '' AND b.deleter = '' AND b.destination IN (SELECT value FROM json_each(?)))"""
_HAS_FAILED_COPY: Final = """EXISTS (SELECT 1 FROM copy_debt d WHERE d.vm = {vm} AND d.policy = ? AND (d.has_failed
  OR NOT EXISTS (SELECT 1 FROM backup_copy c WHERE c.vm = d.vm AND c.policy = d.policy)))"""


class VmBackupStatus(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: `overdue` if the last window of one of its ``policies`` has left it without a good backup, `waiting`
    for its first backup, `no-policy` if no enabled policy selects it, `unsupported` if it was adopted, `not-wanted` in
    place of these two if it has the tag `no-backup`, `unreachable` if its node cannot use the destination of a
    policy, `own-disk` if its policies have kept its backups on its node so far, or `ok`.
    ``last_backup_at``: of its newest good backup at any destination. ``problem``: why the last attempt of a policy has
    failed, with code and values in ``problem_said``. ``destination_problem``: which destinations of its policies and
    its backups fail, and since when."""

    id: str
    name: str
    project: str
    node: str
    state: str
    policies: tuple[str, ...]
    last_backup_at: str | None
    problem: str
    problem_said: Message | None
    destination_problem: str = ""
    destination_problem_said: Message | None = None


class BackupStatus(msgspec.Struct, frozen=True):
    """One page of VMs."""

    items: list[VmBackupStatus]
    next: str
    applied_index: int


class VmState(Record, frozen=True, kw_only=True):
    """A VM with its ``state`` of ``VmBackupStatus``."""

    id: str
    name: str
    state: str


class LatePolicy(NamedTuple):
    """A policy whose last window has left something without a backup that still has none."""

    name: str
    vm_count: int
    lacks_center: bool


class StateCount(Record, frozen=True, kw_only=True):
    """How many VMs have a state, with ID and name of the first of them."""

    state: str
    vm_count: int
    vm: str
    name: str

    @property
    def values(self) -> dict[str, str | int]:
        """The count and the name, for a text."""
        return {"count": self.vm_count, "name": self.name}


def _enabled_policies(reader: Reader) -> list[Policy]:
    return [policy for policy in all_policies(reader) if policy.settings.enabled]


def late_policies(reader: Reader) -> tuple[LatePolicy, ...] | None:
    """Return the policies with overdue backups, or None if no policy is enabled."""
    policies = _enabled_policies(reader)
    found = (
        LatePolicy(
            policy.name,
            count_vms(reader, selection.overdue(policy)),
            selection.lacks_center_backup(reader, policy, policy.expected_ms),
        )
        for policy in policies
        if policy.expected_ms
    )
    return tuple(late for late in found if late.vm_count or late.lacks_center) if policies else None


def policy_destinations(reader: Reader) -> set[str]:
    """Return the IDs of the destinations to which enabled policies send backups or copies."""
    return {destination for policy in _enabled_policies(reader) for destination in _destinations(policy)}


def failing_policy_destinations(reader: Reader) -> tuple[DestinationState, ...]:
    """Return the destinations of enabled policies that a node cannot use, by name."""
    used = policy_destinations(reader)
    return tuple(each for each in failing_destinations(reader).values() if each.id in used)


def own_disk_policies(reader: Reader) -> tuple[tuple[str, str], ...]:
    """Return name and destination of each enabled policy with a VM, or the center, whose backups all stay on a node.

    What has no backup yet is no gap if a policy is set to take its backups off the node.
    """
    enabled, remote = _enabled_policies(reader), _remote_destinations(reader)
    local = [policy for policy in enabled if get_destination(reader, policy.destination).is_on_own_disk]
    if not local:
        return ()
    leaving = [policy for policy in enabled if not remote.isdisjoint(_destinations(policy))]
    is_new = _selected_by_any(leaving, "NOT EXISTS (SELECT 1 FROM vm_backup b WHERE b.vm = vm.id)")
    safe = _any_of([_has_left_host(leaving, remote), is_new])
    is_center_safe = any(_is_center_safe(reader, policy, remote) for policy in leaving)

    def has_gap(policy: Policy) -> bool:
        exposed = selection.selected(policy.settings.selection).also(f"NOT ({safe.sql})", *safe.values)
        return (policy.settings.selection.center and not is_center_safe) or bool(count_vms(reader, exposed))

    return tuple((policy.name, get_destination(reader, policy.destination).name) for policy in local if has_gap(policy))


def _destinations(policy: Policy) -> tuple[str, ...]:
    copy = policy.settings.copy
    return (policy.destination, copy.destination) if copy else (policy.destination,)


def _remote_destinations(reader: Reader) -> set[str]:
    """Return the destinations that outlast a node, and are not known to be away."""
    return {row.id for row in all_destinations(reader) if not row.is_on_own_disk} - {*unreadable_destinations(reader)}


def _has_left_host(policies: list[Policy], remote: set[str]) -> Condition:
    """Return the condition for the VMs that have a backup off their node, and a policy that keeps sending them."""
    conditions = []
    for policy in policies:
        selected, copy = selection.selected(policy.settings.selection), policy.settings.copy
        if policy.destination in remote:
            conditions.append(selected.also(_HAS_BACKUP_AT, msgspec.json.encode(sorted(remote)).decode()))
        elif copy and copy.destination in remote:
            copied = selected.also(_HAS_BACKUP_AT, msgspec.json.encode([copy.destination]).decode())
            conditions.append(copied.also(f"NOT {_HAS_FAILED_COPY.format(vm='vm.id')}", policy.name))
    return _any_of(conditions)


def _is_center_safe(reader: Reader, policy: Policy, remote: set[str]) -> bool:
    """Return whether a policy has taken the center's archives off the nodes, or no policy has made one yet."""
    if not policy.settings.selection.center:
        return False
    places = reader.column("SELECT DISTINCT destination FROM center_backup WHERE state = 'ready' AND policy <> ''")
    if policy.destination not in remote and reader.value(
        f"SELECT {_HAS_FAILED_COPY.format(vm='?')}", (CENTER, policy.name)
    ):
        return False
    return not places or not remote.intersection(_destinations(policy)).isdisjoint(places)


def _any_of(conditions: list[Condition]) -> Condition:
    sql = " OR ".join(f"({condition.sql})" for condition in conditions) or "false"
    return Condition(sql, tuple(value for condition in conditions for value in condition.values))


def _selected_by_any(policies: list[Policy], also: str = "true") -> Condition:
    return _any_of([selection.selected(policy.settings.selection).also(also) for policy in policies])


def vm_states(reader: Reader, policies: list[Policy]) -> list[VmState]:
    """Return the VMs whose state with these policies is not `ok`, by name."""
    sql, values = _status_query(reader, policies)
    return reader.load(VmState, f"SELECT id, name, state FROM ({sql}) WHERE state <> 'ok' ORDER BY name, id", values)


def count_states(reader: Reader, policies: list[Policy], since_ms: int) -> dict[str, StateCount]:
    """Count the VMs of each state. One whose backups outside its host are all older than ``since_ms`` is overdue.

    A VM is `scheduled` instead if a policy is about to make the first such backup, and has not missed the VM so far.
    """
    sql, values = _status_query(reader, policies)
    remote = _remote_destinations(reader)
    is_recent = """EXISTS (SELECT 1 FROM vm_backup b INDEXED BY vm_backup_vm WHERE b.vm = s.id AND b.taken_at_ms >= ?
      AND b.damage = '' AND b.deleter = '' AND b.destination IN (SELECT value FROM json_each(?)))"""
    coming = _any_of([_newly_selected(each) for each in policies if _leaves_soon(reader, each, remote, since_ms)])
    is_coming = f"EXISTS (SELECT 1 FROM vm WHERE vm.id = s.id AND ({coming.sql}))"
    state = f"""CASE WHEN state = 'ok' AND {is_recent} THEN 'ok'
      WHEN state IN ('ok', 'waiting', 'own-disk') AND {is_coming} THEN 'scheduled'
      WHEN state = 'ok' THEN 'overdue' ELSE state END"""
    rows = reader.load(
        StateCount,
        f"WITH s AS MATERIALIZED (SELECT id, name, state FROM ({sql})) SELECT {state} AS state, "
        "count(*) AS vm_count, id AS vm, min(name) AS name FROM s GROUP BY 1 ORDER BY 1",
        (*values, since_ms, msgspec.json.encode(sorted(remote)).decode(), *coming.values),
    )
    return {row.state: row for row in rows}


def _leaves_soon(reader: Reader, policy: Policy, remote: set[str], since_ms: int) -> bool:
    """Return whether a policy's next window takes backups off the hosts, and is no further away than ``since_ms``."""
    now_ms = reader.log_time_ms
    is_soon = now_ms - policy.settings.window_ms < policy.next_ms <= now_ms + (now_ms - since_ms)
    return is_soon and not remote.isdisjoint(_destinations(policy))


def _newly_selected(policy: Policy) -> Condition:
    """Return the condition for the VMs of a policy that none of its past windows has had to back up."""
    selected, owed = selection.selected(policy.settings.selection), selection.in_last_window(policy)
    return selected.also(f"NOT (vm.created_at_ms <= ? AND {owed.sql})", policy.expected_ms, *owed.values)


def _status_query(reader: Reader, policies: list[Policy]) -> tuple[str, tuple[str | int, ...]]:
    """Return the SQL for the state of all VMs, and the values of its parameters."""
    names, values = ["''"], list[str | int]()
    for policy in policies:
        condition = selection.selected(policy.settings.selection)
        names.append(f"iif({condition.sql}, ?, '')")
        values += (*condition.values, f"{policy.name} ")
    overdue = _any_of([selection.overdue(policy) for policy in policies if policy.expected_ms])
    failing = failing_destinations(reader)
    away = _any_of(
        [_cut_off(policy, failing[policy.destination]) for policy in policies if policy.destination in failing]
    )
    safe = _has_left_host(policies, _remote_destinations(reader))
    sql = _SQL.format(
        policies=" || ".join(names), is_overdue=overdue.sql, is_unreachable=away.sql, leaves_host=safe.sql
    )
    return sql, (*values, *overdue.values, *away.values, *safe.values)


def _cut_off(policy: Policy, destination: DestinationState) -> Condition:
    """Return the condition for the VMs of a policy whose node cannot use its failing destination."""
    selected, nodes = selection.selected(policy.settings.selection), msgspec.json.encode([*destination.only_on])
    return (
        selected.also("vm.node IN (SELECT value FROM json_each(?))", nodes.decode())
        if destination.only_on
        else selected
    )


def _destination_problem(
    reader: Reader, row: Row, policies: list[Policy], failing: dict[str, DestinationState]
) -> Message | None:
    """Name the failing destinations that are to get the next backup of a VM, or cannot give back an earlier one."""
    used = {each for policy in policies if policy.name in row["policies"].split() for each in _destinations(policy)}
    sql = "SELECT 1 FROM vm_backup INDEXED BY vm_backup_vm WHERE vm = ? AND destination = ? AND deleter = '' LIMIT 1"
    found = [
        each.said
        for each in failing.values()
        if each.fails_on(row["node_id"])
        and (each.id in used or (each.is_unreadable(row["node_id"]) and reader.one(sql, (row["id"], each.id))))
    ]
    return clauses(found) if found else None


def _to_response(reader: Reader, row: Row, destination_problem: Message | None) -> VmBackupStatus:
    failed = reader.one(
        "SELECT o.* FROM backup_attempt a JOIN operation o ON o.id = a.operation "
        "WHERE a.vm = ? AND o.state = 'failed' ORDER BY a.at_ms DESC, a.policy LIMIT 1",
        (row["id"],),
    )
    message = failed["problem_message"] if failed else ""
    return VmBackupStatus(
        id=row["id"],
        name=row["name"],
        project=row["project"],
        node=row["node"] or "",
        state=row["state"],
        policies=tuple(row["policies"].split()),
        last_backup_at=rfc3339(row["last_backup_ms"]) if row["last_backup_ms"] else None,
        problem=failed["problem"] if failed else "",
        problem_said=msgspec.json.decode(message, type=Message) if message else None,
        destination_problem=destination_problem.text if destination_problem else "",
        destination_problem_said=destination_problem,
    )


@action(
    "GET /v1/backup-status",
    cli="backup status",
    permission="backuppolicy.read",
    summary="List the VMs that have no recent backup, the oldest backup first",
    response=BackupStatus,
    examples=("girginosvm vm backup status --filter state=overdue", "girginosvm vm backup status --with-ok"),
)
class ListBackupStatus(ListQuery, frozen=True, kw_only=True):
    """A backup is recent if it is not older than the last window of each policy that selects the VM. A VM without a
    policy is listed unless it has the tag `no-backup`."""

    with_ok: Annotated[bool, field("Also list the VMs that have a recent backup, or need none.")] = False

    def fetch(self, reader: Reader) -> BackupStatus:
        policies, failing = _enabled_policies(reader), failing_destinations(reader)
        sql, values = _status_query(reader, policies)
        rows, cursor = fetch_page(
            reader,
            sql if self.with_ok else f"SELECT * FROM ({sql}) WHERE state NOT IN ('ok', 'not-wanted')",
            _COLUMNS,
            msgspec.structs.replace(self, sort=self.sort or "last_backup_at"),
            word_list_fields=frozenset({"policies"}),
            sql_params=values,
        )
        items = [_to_response(reader, row, _destination_problem(reader, row, policies, failing)) for row in rows]
        return BackupStatus(items, cursor, reader.applied_index)
