"""Works out the policy that a request gives. It only reads, so that a preview gets the same result as the command."""

from __future__ import annotations

from typing import Any, Final

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.parsing.units import parse_duration_s
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.service import require_writable
from girginosvm.features.backup.policy import legacy
from girginosvm.features.backup.policy.copy_settings import changed_copy
from girginosvm.features.backup.policy.fields import PolicyFields
from girginosvm.features.backup.policy.records import (
    Policy,
    Selection,
    Settings,
    count_backups,
    find_policy,
)
from girginosvm.features.backup.policy.retention import Retention
from girginosvm.features.backup.restore_test.intervals import refuse_months
from girginosvm.features.shared.restore_pause import restored_at_index
from girginosvm.features.shared.selector import Match
from girginosvm.features.shared.time_zone import stored_zone
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.schedule.cron import to_stored_form
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_POLICIES: Final = 100
_MAX_NAMED_VMS: Final = 500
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
_NEW_ROW: Final[dict[str, Any]] = {
    "opened_ms": 0,
    "ends_ms": 0,
    "expected_ms": 0,
    "result": "",
    "deleted_before_ms": 0,
    "inherited_index": 0,
}


def changed_policy(db: Reader | Tx, request: PolicyFields, now_ms: int, index: int) -> Policy:
    """Return the policy as a request with this log index would leave it. Raises the reason for a refusal."""
    old = find_policy(db, request.name)
    if old is None:
        _check_new(db, request)
    destination = get_destination(db, request.destination or (old.destination if old else "")).id
    if old is None or destination != old.destination:
        require_writable(db, destination)
    settings, before = _settings(db, request, old), old.settings.copy if old else UNSET
    copy = changed_copy(db, before, destination, is_on=request.copy, to=request.copy_to, keep=request.copy_keep)
    settings = replace(settings, copy=copy)
    if old and request.keep_inherited is not False:
        settings = _with_inherited(db, old, destination, settings, index)
    times = settings.cron, settings.schedule_zone
    is_on_schedule = old and old.settings.enabled and (old.settings.cron, old.settings.schedule_zone) == times
    row = msgspec.structs.asdict(old) if old else _NEW_ROW | {"name": request.name, "created_index": index}
    row["destination"], row["settings_json"] = destination, msgspec.json.encode(settings).decode()
    if not is_on_schedule:
        row["next_ms"] = _first_time_ms(settings, now_ms)
    if request.keep_inherited is not None:
        row["inherited_index"] = restored_at_index(db) if request.keep_inherited else 0
    if old and (request.keep_inherited is not None or old.settings.keep_deleted_ms != settings.keep_deleted_ms):
        row["deleted_before_ms"] = 0  # nothing is deleted before the next window, so that a mistake can be corrected
    return Policy(**row)


@since(level=5, before=legacy.without_inherited)
def _with_inherited(db: Reader | Tx, old: Policy, destination: str, settings: Settings, index: int) -> Settings:
    """Spare what a destination has when the policy gets it for its backups or for its copies.

    Another retention has kept those backups, and they may be the only ones that are left.
    """

    def arrival_index(before: Policy | None, place: str) -> int | msgspec.UnsetType:
        if before and before.destination == place:
            return before.settings.arrival_index
        return index if count_backups(db, old.name, place) else UNSET

    if copy := settings.copy:
        copy = replace(copy, arrival_index=arrival_index(old.for_copies(), copy.destination))
    return replace(settings, copy=copy, arrival_index=arrival_index(old, destination))


@since(version=2, before=legacy.defaults)
def _defaults(db: Reader | Tx, settings: Settings, *, keeps_last: bool) -> Settings:
    """Let a new policy count only by windows: it has no backups that were kept by another rule.

    A second backup on one day does not delete the first, unless the user counts the backups with `--keep-last`.
    """
    retention = replace(settings.retention, within_ms=UNSET if keeps_last else _DEFAULT_WITHIN_MS)
    return replace(settings, keep_utc_days=False, retention=retention)


@since(version=2)
def _check_interval(db: Reader | Tx, restore_test: str) -> None:
    refuse_months("/restore_test", restore_test)


def _invalid(pointer: str, detail: Message, hint: Message | str = "") -> Invalid:
    return Invalid("body-invalid", detail, hint=hint, errors=(field_error(pointer, detail),))


def _check_new(db: Reader | Tx, request: PolicyFields) -> None:
    if not request.destination:
        detail = phrase("there is no backup policy named {name}, and a new one needs --destination", name=request.name)
        raise _invalid("/destination", detail, "girginosvm backup destination list")
    if db.value("SELECT count(*) FROM backup_policy") >= MAX_POLICIES:
        raise _invalid("/name", phrase("there are {count} backup policies, which is the limit", count=MAX_POLICIES))


def _settings(db: Reader | Tx, request: PolicyFields, old: Policy | None) -> Settings:
    _check_interval(db, request.restore_test)
    before = old.settings if old else _defaults(db, _DEFAULTS, keeps_last=bool(request.keep_last))
    schedule_zone = _zone("/schedule_zone", request.schedule_zone, before.schedule_zone)
    return Settings(
        selection=_selection(db, request, before.selection),
        cron=_stored_cron(request.cron) if request.cron else before.cron,
        window_ms=_window_ms(request.window) if request.window else before.window_ms,
        bandwidth_mib_s=before.bandwidth_mib_s if request.bandwidth_mib_s is None else request.bandwidth_mib_s,
        retention=_retention(request, before.retention, is_new=old is None),
        enabled=before.enabled if request.enabled is None else request.enabled,
        restore_test_ms=_restore_test_ms(request.restore_test) if request.restore_test else before.restore_test_ms,
        keep_deleted_ms=_keep_deleted_ms(request.keep_deleted) if request.keep_deleted else before.keep_deleted_ms,
        keep_utc_days=before.keep_utc_days if request.keep_utc_days is None else request.keep_utc_days,
        time_zone=_zone("/time_zone", request.time_zone, before.time_zone if old else schedule_zone),
        schedule_zone=schedule_zone,
        verify=before.verify if request.verify is None else request.verify or UNSET,
    )


def _selection(db: Reader | Tx, request: PolicyFields, selection: Selection) -> Selection:
    for vm in (get_vm(db, vm, allow_deleting=False) for vm in (*(request.vms or ()), *request.add_vms)):
        if vm.adopted:
            raise Conflict(
                "vm-adopted",
                phrase("VM {name} was adopted: girginosvm does not back it up", name=vm.name),
                hint=f"girginosvm vm convert {vm.name}",
            )
    center = selection.center if request.center is None else request.center
    is_replaced = (request.all_vms, request.projects, request.tags, request.vms) != (None,) * 4
    # With --match, a request has its whole selection, so that it selects the same VMs as in a list or a rule.
    is_whole = request.match is not None and (is_replaced or request.plans is not None)
    keeps_plans = request.plans is None and not is_whole
    plans = selection.plans if keeps_plans else _stored_plans(db, request.plans or (), selection)
    match = _stored_match(db, request, selection, is_replaced=is_replaced)
    if is_replaced or is_whole:
        projects, tags, vms = (
            tuple(sorted(set(names or ()))) for names in (request.projects, request.tags, request.vms)
        )
        if request.all_vms and (projects or tags or vms):
            raise _invalid("/all_vms", phrase("--all cannot be combined with --project, --tag or --vm"))
        selection = Selection(all=bool(request.all_vms), projects=projects, tags=tags, vms=vms)
    if request.add_vms and not selection.all:
        selection = replace(selection, vms=_with_added_vms(selection.vms, request.add_vms))
    selection = replace(selection, center=center, plans=plans, match=UNSET)
    if selection == Selection():
        detail = phrase("choose what to back up: --all, --project, --tag, --vm, --plan or --center")
        raise _invalid("/all_vms", detail)
    return replace(selection, match=match)


def _with_added_vms(named: tuple[str, ...], added: tuple[str, ...]) -> tuple[str, ...]:
    vms = tuple(sorted({*named, *added}))
    if len(vms) > _MAX_NAMED_VMS:
        detail = phrase("a backup policy can name at most {count} VMs; select them by a tag", count=_MAX_NAMED_VMS)
        raise _invalid("/add_vms", detail)
    return vms


@since(level=5, before=legacy.without_match)
def _stored_match(
    db: Reader | Tx, request: PolicyFields, before: Selection, *, is_replaced: bool
) -> Match | msgspec.UnsetType:
    """Return how the conditions combine. Without --match, each option adds VMs, so a script never loses a backup."""
    if request.match or is_replaced:
        return request.match or "any"
    if request.plans and before.match == "all" and not before.plans and (before.tags or before.projects):
        detail = phrase("a VM must meet all conditions of this policy, so --plan would leave VMs out")
        raise _invalid("/plans", detail, phrase("give the whole selection, with --match all or --match any"))
    return before.match


def _retention(request: PolicyFields, before: Retention, *, is_new: bool) -> Retention:
    given = {name: getattr(request, f"keep_{name}") for name in (*_COUNTS, *_LATER_COUNTS)}
    if is_new and any(count is not None for count in given.values()):
        before = Retention(within_ms=before.within_ms)
    counts = {name: getattr(before, name) if count is None else count for name, count in given.items()}
    if not any(counts.values()):
        raise _invalid("/keep_last", phrase("at least one --keep option must be above 0"))
    counts |= {name: counts[name] or UNSET for name in _LATER_COUNTS}
    within_ms = (_keep_within_ms(request.keep_within) or UNSET) if request.keep_within else before.within_ms
    return Retention(**counts, within_ms=within_ms)


def _stored_plans(db: Reader | Tx, names: tuple[str, ...], before: Selection) -> tuple[str, ...] | msgspec.UnsetType:
    """A deleted plan may stay in the selection, since its VMs keep its name."""
    return tuple(sorted({name if name in (before.plans or ()) else get_plan(db, name).name for name in names})) or UNSET


def _zone(pointer: str, text: str, before: str | msgspec.UnsetType) -> str | msgspec.UnsetType:
    return (stored_zone(pointer, text) or UNSET) if text else before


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


def _first_time_ms(settings: Settings, now_ms: int) -> int:
    try:
        return settings.times.next_after(now_ms)
    except ValueError as error:
        raise _unusable_cron(settings.cron, error) from error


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
