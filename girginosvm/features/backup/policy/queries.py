"""Lists and shows backup policies."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_duration
from girginosvm.core.texts.messages import Message
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.copy_settings import SAME, retention_text
from girginosvm.features.backup.policy.records import Policy, get_policy
from girginosvm.features.shared import selector
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.selector import count_vms
from girginosvm.features.shared.time_zone import zone_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

PolicyRef = Annotated[str, field("Name of the backup policy.", resource="backup-policy", min_length=1, max_length=63)]


class BackupPolicy(msgspec.Struct, frozen=True, kw_only=True):
    """``state``: `waiting` for ``next_at``, `running` until ``ends_at``, `disabled`, or `paused` after a restore of the
    center. ``vms``: the single VMs that it names, as project/name. ``restore_test``: the time between two
    restore tests of a VM, or `off`. ``keep_deleted``: how long backups outlive the deletion of their VM, or `forever`.
    ``keep_inherited``: it deletes no backup from before the last restore of the center, or none that a destination had
    before the policy got it.
    ``last_result``: `done`, `incomplete` or `missed` for the window that began at ``last_at``, or empty.
    ``selection`` says in words which VMs it selects. ``schedule_zone``: the time zone of ``cron``."""

    name: str
    state: str
    destination: str
    all_vms: bool
    projects: tuple[str, ...]
    tags: tuple[str, ...]
    vms: tuple[str, ...]
    center: bool
    cron: str
    schedule_zone: str | msgspec.UnsetType = msgspec.UNSET
    window: str
    bandwidth_mib_s: int
    keep_last: int
    keep_daily: int
    keep_weekly: int
    keep_monthly: int
    keep_deleted: str
    keep_inherited: bool
    restore_test: str
    enabled: bool
    next_at: str | None
    ends_at: str | None
    last_at: str | None
    last_result: str
    match: selector.Match | msgspec.UnsetType = msgspec.UNSET
    selection: str | msgspec.UnsetType = msgspec.UNSET
    selection_said: Message | msgspec.UnsetType = msgspec.UNSET


class BackupPolicyDetails(BackupPolicy, frozen=True, kw_only=True):
    """``selected_vms``: how many VMs it selects now. ``remaining_vms``: how many of them the open window lacks.
    ``keep_utc_days``: it also keeps what would stay if backups counted for their own day in UTC.
    ``keep_within``: the time of which all backups stay, or `off`. ``time_zone``: that of the retention.
    ``verify``: each new backup of a VM is read back. ``copy_to``: the second destination, or empty; ``copy_keep``: the
    retention there."""

    selected_vms: int
    remaining_vms: int
    plans: tuple[str, ...] = ()
    keep_utc_days: bool
    keep_hourly: int
    keep_yearly: int
    keep_within: str
    time_zone: str
    verify: bool
    copy_to: str
    copy_keep: str


class BackupPolicies(msgspec.Struct, frozen=True):
    """A page of backup policies."""

    items: list[BackupPolicyDetails]
    next: str
    applied_index: int


def describe(db: Database, policy: Policy) -> BackupPolicy:
    """Return a policy as commands answer it. Counting its VMs would take too long in an entry."""
    settings, chosen = policy.settings, policy.settings.selection
    state = (
        "disabled"
        if not settings.enabled
        else "paused"
        if is_paused(db)
        else "running"
        if policy.ends_ms
        else "waiting"
    )
    names = "SELECT project || '/' || name FROM vm WHERE id IN (SELECT value FROM json_each(?)) ORDER BY project, name"
    return BackupPolicy(
        name=policy.name,
        state=state,
        destination=get_destination(db, policy.destination).name,
        all_vms=chosen.all,
        projects=chosen.projects,
        tags=chosen.tags,
        vms=tuple(db.column(names, (msgspec.json.encode(chosen.vms).decode(),))),
        center=chosen.center,
        cron=settings.cron,
        window=format_duration(settings.window_ms // 1000),
        bandwidth_mib_s=settings.bandwidth_mib_s,
        keep_last=settings.retention.last,
        keep_daily=settings.retention.daily,
        keep_weekly=settings.retention.weekly,
        keep_monthly=settings.retention.monthly,
        keep_deleted=format_duration(settings.keep_deleted_ms // 1000) or "forever",
        keep_inherited=policy.keeps_inherited,
        restore_test=format_duration(settings.restore_test_ms // 1000) or "off",
        enabled=settings.enabled,
        next_at=rfc3339(policy.next_ms) if state in ("waiting", "running") else None,
        ends_at=rfc3339(policy.ends_ms) if policy.ends_ms else None,
        last_at=rfc3339(policy.expected_ms) if policy.expected_ms else None,
        last_result=policy.result,
    )


def with_selection(db: Database, policy: Policy) -> BackupPolicy:
    """Return a policy with how its conditions combine, its selection in words, and the zone of its schedule."""
    chosen = policy.settings.selection.selector
    words, zone = selector.describe(db, chosen), zone_name(policy.settings.schedule_zone or "")
    return msgspec.structs.replace(
        describe(db, policy), match=chosen.match, selection=words.text, selection_said=words, schedule_zone=zone
    )


def _with_counts(reader: Reader, policy: Policy) -> BackupPolicyDetails:
    retention, copy = policy.settings.retention, policy.settings.copy
    return BackupPolicyDetails(
        **msgspec.structs.asdict(with_selection(reader, policy)),
        selected_vms=count_vms(reader, selection.selected(policy.settings.selection)),
        remaining_vms=count_vms(reader, selection.remaining(policy)) if policy.ends_ms else 0,
        plans=policy.settings.selection.plans or (),
        keep_utc_days=policy.settings.keep_utc_days is not False,
        keep_hourly=retention.hourly or 0,
        keep_yearly=retention.yearly or 0,
        keep_within=format_duration((retention.within_ms or 0) // 1000) or "off",
        time_zone=policy.settings.zone.name,
        verify=bool(policy.settings.verify),
        copy_to=get_destination(reader, copy.destination).name if copy else "",
        copy_keep=retention_text(copy) if copy else SAME,
    )


@action(
    "GET /v1/backup-policies",
    cli="backup policy list",
    permission="backuppolicy.read",
    summary="List the backup policies",
    response=BackupPolicies,
)
class ListBackupPolicies(ListQuery, frozen=True, kw_only=True):
    """Shows each policy with its next window and the result of its last window."""

    def fetch(self, reader: Reader) -> BackupPolicies:
        request = msgspec.structs.replace(self, sort=self.sort or "name")
        rows, cursor = load_page(Policy, reader, "SELECT name AS id, * FROM backup_policy", {"name": "name"}, request)
        return BackupPolicies([_with_counts(reader, policy) for policy in rows], cursor, reader.applied_index)


@action(
    "GET /v1/backup-policies/{policy}",
    cli="backup policy show",
    permission="backuppolicy.read",
    summary="Show a backup policy",
    response=BackupPolicyDetails,
)
class ShowBackupPolicy(Query, frozen=True, kw_only=True):
    """If a window is open, also shows how many VMs have not been backed up yet."""

    etag_rows = (("backup_policy", "name"),)
    policy: PolicyRef

    def fetch(self, reader: Reader) -> BackupPolicyDetails:
        return _with_counts(reader, get_policy(reader, self.policy))
