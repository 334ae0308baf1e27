"""Finds the VMs that have no recent backup, for `backup status` and `doctor`."""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.records import Policy, all_policies
from girginosvm.features.shared import activity
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_COLUMNS: Final = {
    **{name: name for name in ("id", "name", "project", "node", "state", "policies")},
    "last_backup_at": "last_backup_ms",
}
_SQL: Final = f"""SELECT *, CASE WHEN adopted THEN 'unsupported' WHEN policies = '' THEN 'no-policy'
  WHEN is_overdue THEN 'overdue' WHEN last_backup_ms = 0 THEN 'waiting' ELSE 'ok' END AS state
FROM (SELECT vm.id, vm.created_index, vm.name, vm.project, vm.adopted,
  (SELECT name FROM node WHERE node.id = vm.node) AS node, trim({{policies}}) AS policies,
  {{is_overdue}} AS is_overdue,
  ifnull((SELECT max(taken_at_ms) FROM vm_backup b WHERE b.vm = vm.id AND b.damage = ''), 0) AS last_backup_ms
  FROM vm WHERE vm.doomed = ''
    AND vm.id NOT IN ({activity.vms_with(activity.RESTORE_TEST, activity.IMPORT)})
    AND vm.id NOT IN (SELECT id FROM selftest_object))"""


class VmBackupStatus(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: `overdue` if the last window of one of its ``policies`` has left it without a good backup, `waiting`
    for its first backup, `no-policy` if no enabled policy selects it, `unsupported` if it was adopted, or `ok`.
    ``last_backup_at``: of its newest good backup at any destination. ``problem``: why the last attempt of a policy has
    failed, with code and values in ``problem_said``."""

    id: str
    name: str
    project: str
    node: str
    state: str
    policies: tuple[str, ...]
    last_backup_at: str | None
    problem: str
    problem_said: Message | None


class BackupStatus(msgspec.Struct, frozen=True):
    """One page of VMs."""

    items: list[VmBackupStatus]
    next: str
    applied_index: int


class LatePolicy(NamedTuple):
    """A policy whose last window has left something without a backup that still has none."""

    name: str
    vm_count: int
    lacks_center: bool


def _enabled_policies(reader: Reader) -> list[Policy]:
    return [policy for policy in all_policies(reader) if policy.settings.enabled]


def late_policies(reader: Reader) -> tuple[LatePolicy, ...] | None:
    """Return the policies with overdue backups, or None if no policy is enabled."""
    policies = _enabled_policies(reader)
    found = (
        LatePolicy(
            policy.name,
            selection.count_vms(reader, selection.overdue(policy)),
            selection.lacks_center_backup(reader, policy, policy.expected_ms),
        )
        for policy in policies
        if policy.expected_ms
    )
    return tuple(late for late in found if late.vm_count or late.lacks_center) if policies else None


def _status_query(policies: list[Policy]) -> tuple[str, tuple[str | int, ...]]:
    """Return the SQL for the state of all VMs, and the values of its parameters."""
    names, values = ["''"], list[str | int]()
    for policy in policies:
        condition = selection.selected(policy.settings.selection)
        names.append(f"iif({condition.sql}, ?, '')")
        values += (*condition.values, f"{policy.name} ")
    overdue = [selection.overdue(policy) for policy in policies if policy.expected_ms]
    values += (value for condition in overdue for value in condition.values)
    is_overdue = " OR ".join(f"({condition.sql})" for condition in overdue) or "false"
    return _SQL.format(policies=" || ".join(names), is_overdue=is_overdue), tuple(values)


def _to_response(reader: Reader, row: Row) -> VmBackupStatus:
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
    )


@action(
    "GET /v1/backup-status",
    cli="backup status",
    permission="backuppolicy.read",
    summary="List the VMs that have no recent backup, the oldest backup first",
    response=BackupStatus,
    examples=("girginosvm backup status --filter state=overdue", "girginosvm backup status --with-ok"),
)
class ListBackupStatus(ListQuery, frozen=True, kw_only=True):
    """A backup is recent if it is not older than the last window of each policy that selects the VM. A VM without a
    policy is always listed."""

    with_ok: Annotated[bool, field("Also list the VMs that have a recent backup.")] = False

    def fetch(self, reader: Reader) -> BackupStatus:
        sql, values = _status_query(_enabled_policies(reader))
        rows, cursor = fetch_page(
            reader,
            sql if self.with_ok else f"SELECT * FROM ({sql}) WHERE state <> 'ok'",
            _COLUMNS,
            msgspec.structs.replace(self, sort=self.sort or "last_backup_at"),
            word_list_fields=frozenset({"policies"}),
            sql_params=values,
        )
        return BackupStatus([_to_response(reader, row) for row in rows], cursor, reader.applied_index)
