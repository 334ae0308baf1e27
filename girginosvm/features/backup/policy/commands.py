"""Commands that create, change, run and delete backup policies."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec import UNSET

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.parsing.units import parse_duration_s
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.copies import service as copies
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import require_writable
from girginosvm.features.backup.policy import legacy, windows
from girginosvm.features.backup.policy.copy_settings import changed_copy
from girginosvm.features.backup.policy.queries import BackupPolicy, PolicyRef, describe
from girginosvm.features.backup.policy.records import RESOURCE, Policy, Selection, Settings, find_policy, get_policy
from girginosvm.features.backup.policy.retention import Retention
from girginosvm.features.backup.policy.time_zone import parse_zone
from girginosvm.features.backup.restore_test.intervals import refuse_months
from girginosvm.features.backup.vm_backup import runs
from girginosvm.features.shared.restore_pause import is_paused, restored_at_index
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.schedule.cron import parse_cron, to_stored_form
from girginosvm.features.vm.vm.new_hardware import Tag
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_POLICIES: Final = 100
_MIN_WINDOW_S: Final = 60
_MAX_WINDOW_S: Final = 7 * 86_400
_MIN_TEST_INTERVAL_S: Final = 60
_MAX_TEST_INTERVAL_S: Final = 365 * 86_400
_MIN_KEEP_DELETED_S: Final = 86_400  # this also refuses 6m, which could be meant as months
_MAX_KEEP_DELETED_S: Final = 3650 * 86_400
_MIN_KEEP_WITHIN_S: Final = 3600
_MAX_KEEP_WITHIN_S: Final = 30 * 86_400
_DEFAULT_WITHIN_MS: Final = 86_400_000
_COUNTS: Final = ("last", "daily", "weekly", "monthly")
_LATER_COUNTS: Final = ("hourly", "yearly")
_DEFAULTS: Final = Settings(
    selection=Selection(),
    cron="0 1 * * *",
    window_ms=6 * 3_600_000,
    bandwidth_mib_s=0,
    retention=Retention(daily=7, weekly=4),
    enabled=True,
)
_Count = Annotated[int, msgspec.Meta(ge=0, le=400)]
_Project = Annotated[str, msgspec.Meta(min_length=1, max_length=63)]
_Vm = Annotated[str, msgspec.Meta(min_length=1, max_length=127)]


@since(version=2, before=legacy.defaults)
def _defaults(tx: Tx, settings: Settings, *, keeps_last: bool) -> Settings:
    """Let a new policy count only by windows: it has no backups that were kept by another rule.

    A second backup on one day does not delete the first, unless the user counts the backups with `--keep-last`.
    """
    retention = msgspec.structs.replace(settings.retention, within_ms=UNSET if keeps_last else _DEFAULT_WITHIN_MS)
    return msgspec.structs.replace(settings, keep_utc_days=False, retention=retention)


@since(version=2)
def _check_interval(tx: Tx, restore_test: str) -> None:
    refuse_months("/restore_test", restore_test)


def _invalid(pointer: str, detail: Message, hint: str = "") -> Invalid:
    return Invalid("body-invalid", detail, hint=hint, errors=(field_error(pointer, detail),))


@action(
    "POST /v1/backup-policies",
    cli="backup policy set",
    permission="backuppolicy.change",
    summary="Create or change a backup policy",
    audit="set backup policy {name}",
    response=BackupPolicy,
    levels=(3, 4),
    positionals=("name",),
    examples=(
        'girginosvm backup policy set nightly --destination s3-prod --all --center --cron "0 1 * * *"',
        "girginosvm backup policy set nightly --keep-daily 14 --window 4h --bandwidth 200",
        "girginosvm backup policy set nightly --keep-deleted 90d",
        "girginosvm backup policy set nightly --keep-yearly 3 --time-zone Europe/Istanbul --verify",
        "girginosvm backup policy set nightly --copy-to s3-prod --copy-keep daily=7,monthly=12",
        "girginosvm backup policy set nightly --no-enabled",
    ),
)
class SetBackupPolicy(Command, frozen=True, kw_only=True):
    """What is left out stays as it is. --all, --project, --tag and --vm together replace the selection of VMs. A new
    policy without any number of backups to keep has 7 daily and 4 weekly ones. Old backups of a VM that exists are
    deleted only after the policy has made a new one of it."""

    name: Annotated[Name, field("Name of the policy.")]
    destination: Annotated[
        str, field("Where the backups go; needed for a new policy.", resource="destination", max_length=63)
    ] = ""
    all_vms: Annotated[bool | None, field("Back up all VMs, also future ones.", flag="all")] = None
    projects: Annotated[
        Annotated[tuple[_Project, ...], msgspec.Meta(max_length=100)] | None,
        field("Back up the VMs of these projects.", flag="project"),
    ] = None
    tags: Annotated[
        Annotated[tuple[Tag, ...], msgspec.Meta(max_length=32)] | None,
        field("Back up the VMs that have one of these tags.", flag="tag", separated=True),
    ] = None
    vms: Annotated[
        Annotated[tuple[_Vm, ...], msgspec.Meta(max_length=500)] | None,
        field("Back up these VMs.", flag="vm", resource="vm"),
    ] = None
    plans: Annotated[
        Annotated[tuple[Name, ...], msgspec.Meta(max_length=1000)] | None,
        field('Also back up the VMs of these plans; "": of none.', flag="plan", separated=True, since=2),
    ] = None
    center: Annotated[bool | None, field("Back up the center.")] = None
    cron: Annotated[str, field("When the window opens, as in crontab; UTC. Default: 0 1 * * *", max_length=100)] = ""
    window: Annotated[
        str, field("How long backups may run and are tried again, from 1m to 7d. Default: 6h.", max_length=40)
    ] = ""
    bandwidth_mib_s: Annotated[
        Annotated[int, msgspec.Meta(ge=0, le=100_000)] | None,
        field("MiB per second that each backup of a VM sends at most; 0: no limit.", flag="bandwidth", unit="MiB/s"),
    ] = None
    keep_last: Annotated[_Count | None, field("Keep this many of the newest backups.")] = None
    keep_hourly: Annotated[_Count | None, field("Keep the newest backup of this many hours.", since=2)] = None
    keep_daily: Annotated[_Count | None, field("Keep the newest backup of this many days.")] = None
    keep_weekly: Annotated[_Count | None, field("Keep the newest backup of this many weeks.")] = None
    keep_monthly: Annotated[_Count | None, field("Keep the newest backup of this many months.")] = None
    keep_yearly: Annotated[_Count | None, field("Keep the newest backup of this many years.", since=2)] = None
    keep_within: Annotated[
        str,
        field(
            "Keep all backups of this time: 1h to 30d, or off. Default: 24h, or off with --keep-last.",
            max_length=40,
            since=2,
        ),
    ] = ""
    time_zone: Annotated[
        str,
        field("Where the days of the retention begin, such as Europe/Istanbul. Default: UTC.", max_length=200, since=2),
    ] = ""
    keep_deleted: Annotated[
        str,
        field("How long backups stay after their VM is deleted: 1d to 3650d, or forever (default).", max_length=40),
    ] = ""
    keep_inherited: Annotated[
        bool | None, field("Keep all backups from before the last restore of the center. Each restore sets this.")
    ] = None
    keep_utc_days: Annotated[
        bool | None,
        field("Also keep what would stay if backups counted for their day in UTC, as before 0.4.0.", since=2),
    ] = None
    verify: Annotated[bool | None, field("Read each new backup of a VM back from the destination.", since=2)] = None
    copy_to: Annotated[
        str, field("Copy each new backup to this second destination.", resource="destination", max_length=63, since=2)
    ] = ""
    copy_keep: Annotated[
        str, field("Retention of the copies, such as daily=7,monthly=12, or same (default).", max_length=100, since=2)
    ] = ""
    copy: Annotated[bool | None, field("--no-copy ends the copying; the copies stay.", since=2)] = None
    restore_test: Annotated[
        str, field("How often a backup of each VM is booted, from 1m to 365d, or off. Default: 30d.", max_length=40)
    ] = ""
    enabled: Annotated[bool | None, field("Whether it runs; --no-enabled also cancels its backups of VMs.")] = None

    def apply(self, tx: Tx) -> BackupPolicy:
        old = find_policy(tx, self.name)
        if old is None:
            self._check_new(tx)
        destination = get_destination(tx, self.destination or (old.destination if old else "")).id
        if old is None or destination != old.destination:
            require_writable(tx, destination)
        settings = self._with_copy(tx, self._settings(tx, old), old, destination)
        is_on_schedule = old is not None and old.settings.enabled and old.settings.cron == settings.cron
        tx.execute(
            "INSERT INTO backup_policy (name, created_index, destination, settings, next_ms) VALUES (?, ?, ?, ?, ?) "
            "ON CONFLICT DO UPDATE SET destination = excluded.destination, settings = excluded.settings, "
            "next_ms = excluded.next_ms",
            (
                self.name,
                tx.index,
                destination,
                msgspec.json.encode(settings).decode(),
                old.next_ms if old and is_on_schedule else _first_time_ms(tx, settings.cron),
            ),
        )
        self._update_deletions(tx, old, settings)
        if old is not None and old.settings.enabled and not settings.enabled:
            _stop(tx, self.name)
        kind = "backup.policy-changed" if old else "backup.policy-added"
        policy = describe(tx, get_policy(tx, self.name))
        logged = msgspec.to_builtins(settings) | {"keep_inherited": policy.keep_inherited}
        tx.event(kind, RESOURCE, self.name, event_text(kind, name=self.name), settings=logged)
        return policy

    def _with_copy(self, tx: Tx, settings: Settings, old: Policy | None, destination: str) -> Settings:
        before = old.settings.copy if old else UNSET
        copy = changed_copy(tx, before, destination, is_on=self.copy, to=self.copy_to, keep=self.copy_keep)
        if before and not (copy and copy.destination == before.destination):
            copies.stop_policy(tx, self.name)
        return msgspec.structs.replace(settings, copy=copy)

    def _update_deletions(self, tx: Tx, old: Policy | None, settings: Settings) -> None:
        """A change deletes nothing before the next window, so that there is time to correct it."""
        if self.keep_inherited is not None:
            index = restored_at_index(tx) if self.keep_inherited else 0
            tx.execute("UPDATE backup_policy SET inherited_index = ? WHERE name = ?", (index, self.name))
        if old and (self.keep_inherited is not None or old.settings.keep_deleted_ms != settings.keep_deleted_ms):
            tx.execute("UPDATE backup_policy SET deleted_before_ms = 0 WHERE name = ?", (self.name,))

    def _check_new(self, tx: Tx) -> None:
        if not self.destination:
            detail = phrase("there is no backup policy named {name}, and a new one needs --destination", name=self.name)
            raise _invalid("/destination", detail, "girginosvm backup destination list")
        if tx.value("SELECT count(*) FROM backup_policy") >= MAX_POLICIES:
            raise _invalid("/name", phrase("there are {count} backup policies, which is the limit", count=MAX_POLICIES))

    def _settings(self, tx: Tx, old: Policy | None) -> Settings:
        _check_interval(tx, self.restore_test)
        before = old.settings if old else _defaults(tx, _DEFAULTS, keeps_last=bool(self.keep_last))
        return Settings(
            selection=self._selection(tx, before.selection),
            cron=_stored_cron(self.cron) if self.cron else before.cron,
            window_ms=_window_ms(self.window) if self.window else before.window_ms,
            bandwidth_mib_s=before.bandwidth_mib_s if self.bandwidth_mib_s is None else self.bandwidth_mib_s,
            retention=self._retention(before.retention, is_new=old is None),
            enabled=before.enabled if self.enabled is None else self.enabled,
            restore_test_ms=_restore_test_ms(self.restore_test) if self.restore_test else before.restore_test_ms,
            keep_deleted_ms=_keep_deleted_ms(self.keep_deleted) if self.keep_deleted else before.keep_deleted_ms,
            keep_utc_days=before.keep_utc_days if self.keep_utc_days is None else self.keep_utc_days,
            time_zone=(_stored_zone(self.time_zone) or UNSET) if self.time_zone else before.time_zone,
            verify=before.verify if self.verify is None else self.verify or UNSET,
        )

    def _selection(self, tx: Tx, selection: Selection) -> Selection:
        for vm in (get_vm(tx, vm, allow_deleting=False) for vm in self.vms or ()):
            if vm.adopted:
                raise Conflict(
                    "vm-adopted",
                    phrase("VM {name} was adopted: girginosvm does not back it up", name=vm.name),
                    hint=f"girginosvm vm convert {vm.name}",
                )
        center = selection.center if self.center is None else self.center
        plans = selection.plans if self.plans is None else _stored_plans(tx, self.plans, selection)
        if (self.all_vms, self.projects, self.tags, self.vms) != (None,) * 4:
            projects, tags, vms = (tuple(sorted(set(names or ()))) for names in (self.projects, self.tags, self.vms))
            if self.all_vms and (projects or tags or vms):
                raise _invalid("/all_vms", phrase("--all cannot be combined with --project, --tag or --vm"))
            selection = Selection(all=bool(self.all_vms), projects=projects, tags=tags, vms=vms)
        selection = msgspec.structs.replace(selection, center=center, plans=plans)
        if selection == Selection():
            detail = phrase("choose what to back up: --all, --project, --tag, --vm, --plan or --center")
            raise _invalid("/all_vms", detail)
        return selection

    def _retention(self, before: Retention, *, is_new: bool) -> Retention:
        given = {name: getattr(self, f"keep_{name}") for name in (*_COUNTS, *_LATER_COUNTS)}
        if is_new and any(count is not None for count in given.values()):
            before = Retention(within_ms=before.within_ms)
        counts = {name: getattr(before, name) if count is None else count for name, count in given.items()}
        if not any(counts.values()):
            raise _invalid("/keep_last", phrase("at least one --keep option must be above 0"))
        counts |= {name: counts[name] or UNSET for name in _LATER_COUNTS}
        within_ms = (_keep_within_ms(self.keep_within) or UNSET) if self.keep_within else before.within_ms
        return Retention(**counts, within_ms=within_ms)


def _stored_plans(tx: Tx, names: tuple[str, ...], before: Selection) -> tuple[str, ...] | msgspec.UnsetType:
    """A deleted plan may stay in the selection, since its VMs keep its name."""
    return tuple(sorted({name if name in (before.plans or ()) else get_plan(tx, name).name for name in names})) or UNSET


def _stored_zone(text: str) -> str:
    """The preflight check has put the rule behind the name of each zone that it knows."""
    try:
        return "" if parse_zone(text).name == "UTC" else text
    except ValueError:
        detail = phrase("{value} is not a time zone that this node knows, such as Europe/Istanbul", value=repr(text))
        raise _invalid("/time_zone", detail, "timedatectl list-timezones") from None


def _keep_within_ms(text: str) -> int:
    if text.strip().lower() == "off":
        return 0
    if not _MIN_KEEP_WITHIN_S <= (seconds := _seconds(text)) <= _MAX_KEEP_WITHIN_S:
        detail = phrase("{value} is neither off nor a duration from 1h to 30d, such as 24h", value=repr(text))
        raise _invalid("/keep_within", detail)
    return 1000 * seconds


def _unusable_cron(text: str, error: ValueError) -> Invalid:
    return _invalid("/cron", phrase("cannot use the cron expression {cron}: {reason}", cron=repr(text), reason=error))


def _stored_cron(text: str) -> str:
    try:
        return to_stored_form(" ".join(text.split()))
    except ValueError as error:
        raise _unusable_cron(text, error) from error


def _first_time_ms(tx: Tx, cron: str) -> int:
    try:
        return parse_cron(cron).next_after(tx.log_time_ms)
    except ValueError as error:
        raise _unusable_cron(cron, error) from error


def _seconds(text: str) -> int:
    try:
        return parse_duration_s(text)
    except ValueError:
        return 0


def _restore_test_ms(text: str) -> int:
    if text.strip().lower() == "off":
        return 0
    if not _MIN_TEST_INTERVAL_S <= (seconds := _seconds(text)) <= _MAX_TEST_INTERVAL_S:
        detail = phrase("{value} is neither off nor a duration from 1m to 365d, such as 30d", value=repr(text))
        raise _invalid("/restore_test", detail)
    return 1000 * seconds


def _keep_deleted_ms(text: str) -> int:
    if text.strip().lower() == "forever":
        return 0
    if not _MIN_KEEP_DELETED_S <= (seconds := _seconds(text)) <= _MAX_KEEP_DELETED_S:
        detail = phrase("{value} is neither forever nor a duration from 1d to 3650d, such as 90d", value=repr(text))
        raise _invalid("/keep_deleted", detail)
    return 1000 * seconds


def _window_ms(text: str) -> int:
    seconds = _seconds(text)
    if not _MIN_WINDOW_S <= seconds <= _MAX_WINDOW_S:
        raise _invalid(
            "/window", phrase("the window {value} is not a duration from 1m to 7d, such as 6h", value=repr(text))
        )
    return 1000 * seconds


def _stop(tx: Tx, policy: str) -> None:
    """Close the window of a policy, and cancel its backups of VMs. Each node has only a few of them at a time."""
    tx.execute("UPDATE backup_policy SET ends_ms = 0 WHERE name = ?", (policy,))
    for vm in tx.column("SELECT vm FROM backup_run WHERE policy = ? ORDER BY vm", (policy,)):
        runs.cancel_by_user(tx, vm)


@action(
    "POST /v1/backup-policies/{policy}/run",
    cli="backup policy run",
    permission="backuppolicy.run",
    summary="Open the window of a backup policy now",
    audit="run backup policy {policy}",
    response=BackupPolicy,
    levels=(3,),
)
class RunBackupPolicy(Command, frozen=True, kw_only=True):
    """Everything that it selects gets a new backup, and old ones are deleted as usual. The command does not wait:
    `backup policy show` has the progress. The next scheduled window stays as it is."""

    policy: PolicyRef

    def apply(self, tx: Tx) -> BackupPolicy:
        policy = get_policy(tx, self.policy)
        if is_paused(tx):
            detail = phrase("backup policies are paused until the restore of the center is confirmed")
            raise Conflict("backup-policy-paused", detail, hint="girginosvm cluster restored")
        if not policy.settings.enabled:
            detail = phrase("backup policy {name} is disabled", name=policy.name)
            raise Conflict("backup-policy-paused", detail, hint=f"girginosvm backup policy set {policy.name} --enabled")
        windows.open_window(tx, policy, tx.log_time_ms + policy.settings.window_ms)
        return describe(tx, get_policy(tx, self.policy))


@action(
    "DELETE /v1/backup-policies/{policy}",
    cli="backup policy rm",
    permission="backuppolicy.change",
    summary="Delete a backup policy; its backups stay",
    audit="delete backup policy {policy}",
    response=dict[str, str],
    levels=(3,),
)
class RemoveBackupPolicy(Command, frozen=True, kw_only=True):
    """Its running backups of VMs are cancelled. No policy ever deletes its backups, not even a new one of this name."""

    policy: PolicyRef

    def apply(self, tx: Tx) -> dict[str, str]:
        name = get_policy(tx, self.policy).name
        _stop(tx, name)
        copies.stop_policy(tx, name)
        tx.execute("DELETE FROM backup_attempt WHERE policy = ?", (name,))
        tx.execute("DELETE FROM backup_policy WHERE name = ?", (name,))
        tx.event("backup.policy-removed", RESOURCE, name, event_text("backup.policy-removed", name=name))
        return {"policy": name}
