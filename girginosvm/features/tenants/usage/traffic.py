"""Stores and reads the network traffic of VMs: by day, and after 62 days by month. Days and months are in UTC."""

from __future__ import annotations

from itertools import pairwise
from typing import Annotated, Final, Literal, NamedTuple

import msgspec

from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.texts.messages import event_text
from girginosvm.features.shared.timestamps import calendar_day, rfc3339
from girginosvm.features.tenants.usage.intervals import DAY_MS, RETENTION_MS, last_use
from girginosvm.features.vm.order.service import extras_of
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Counts = Literal["sent", "both"]
Period = Literal["month", "order"]
WARNING_PERCENT: Final = 80
_Name = Annotated[str, msgspec.Meta(max_length=64)]
DAYS_KEPT: Final = 62
_LONGEST_MONTH_MS: Final = 31 * DAY_MS
_ORDERED_AT: Final = """SELECT coalesce((SELECT nullif(since_ms, 0) FROM vm_owner WHERE vm = ?1),
  (SELECT created_at_ms FROM vm WHERE id = ?1))"""
_KEY: Final = "vm, from_ms, is_month, customer, project, plan"
_ADD: Final = """INSERT INTO traffic VALUES (?, ?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO UPDATE
  SET received_bytes = received_bytes + excluded.received_bytes, sent_bytes = sent_bytes + excluded.sent_bytes"""


class _Row(Record, frozen=True, kw_only=True):
    vm: str
    from_ms: int
    is_month: bool
    customer: str
    project: str
    plan: str
    received_bytes: int
    sent_bytes: int


class Account(msgspec.Struct, frozen=True, array_like=True):
    """The day on which bytes were counted, and the customer, project and plan that their VM had then."""

    day_ms: Annotated[int, msgspec.Meta(ge=0)]
    customer: _Name
    project: _Name
    plan: _Name


class TrafficVolume(Record, frozen=True, kw_only=True, omit_defaults=True):
    """The traffic that a plan includes for each VM and month, and the speed beyond it; 0 if that stays the same.

    With the ``period`` `order`, a VM's month begins on the day of the month on which its customer got it.
    """

    plan: str
    volume_bytes: int
    counts: Counts
    throttled_mbit_s: int
    period: Period = "month"


class Allowance(NamedTuple):
    """The volume of a VM, with what its order adds, and the period to which that applies now."""

    volume: TrafficVolume
    from_ms: int
    until_ms: int
    counted_bytes: int


class TrafficPeriod(msgspec.Struct, frozen=True):
    """The traffic of a day, such as 2027-01-31, or of a month, such as 2027-01."""

    period: str
    received_bytes: int
    sent_bytes: int


class VmTraffic(msgspec.Struct, frozen=True, kw_only=True):
    """The traffic of a VM in the present month, and in earlier days and months, the oldest first.

    ``volume_bytes`` is what its plan and its order include, or null. ``counted_bytes`` is what counts towards it, from
    the day ``volume_from`` to the day before ``volume_renews``. ``throttled_mbit_s`` is the speed to which the VM is
    limited for exceeding it; 0 if it is not.
    """

    month: str
    received_bytes: int
    sent_bytes: int
    volume_bytes: int | None
    volume_from: str | None
    volume_renews: str | None
    counted_bytes: int
    throttled_mbit_s: int
    days: list[TrafficPeriod]
    months: list[TrafficPeriod]


def day_start_ms(time_ms: int) -> int:
    """Return the beginning of the day of a time."""
    return time_ms - time_ms % DAY_MS


def month_start_ms(time_ms: int) -> int:
    """Return the beginning of the month of a time."""
    _, day, _ = calendar_day(time_ms)
    return day_start_ms(time_ms) - (day - 1) * DAY_MS


def period_of(now_ms: int, first_day: int) -> tuple[int, int]:
    """Return beginning and end of the present period of those that begin on this day of each month.

    In a month that is too short for that day, the period begins on its last one.
    """
    months = [month_start_ms(month_start_ms(now_ms) - 1)]
    for _ in range(3):
        months.append(month_start_ms(months[-1] + _LONGEST_MONTH_MS))
    starts = [min(start + (first_day - 1) * DAY_MS, end - DAY_MS) for start, end in pairwise(months)]
    return next((start, end) for start, end in pairwise(starts) if start <= now_ms < end)


def add_traffic(tx: Tx, vm: str, received_bytes: int, sent_bytes: int, account: Account | None) -> None:
    """Add bytes to the traffic of a VM, which may have been deleted since. An unmanaged VM is ignored.

    Without an account they count for today, and for the last owner and plan.
    """
    use, today_ms = last_use(tx, vm), day_start_ms(tx.log_time_ms)
    if use and (account or use.is_billed):
        account = account or Account(today_ms, use.customer, use.project, use.plan)
        key = (vm, min(day_start_ms(account.day_ms), today_ms), 0, account.customer, account.project, account.plan)
        tx.execute(_ADD, (*key, received_bytes, sent_bytes))


@since(level=4)
def warn_of_volume(tx: Tx, vm: str) -> None:
    """Write the event ``vm.traffic-low`` when a VM has nearly used up its volume, once in each period."""
    row = find_vm(tx, vm)
    allowance = find_allowance(tx, vm, get_options(tx, vm).plan, tx.log_time_ms) if row and not row.deletion else None
    if row is None or allowance is None:
        return
    used, volume = allowance.counted_bytes, allowance.volume.volume_bytes
    sql = "INSERT INTO traffic_warning VALUES (?1, ?2) ON CONFLICT DO UPDATE SET from_ms = ?2 WHERE from_ms <> ?2"
    if 100 * used >= WARNING_PERCENT * volume and tx.execute(sql, (vm, allowance.from_ms)):
        renews = _date(allowance.until_ms)
        values = {"name": row.name, "used": format_size(used), "volume": format_size(volume), "renews": renews}
        details = {"counted_bytes": used, "volume_bytes": volume, "renews": renews}
        text = event_text("vm.traffic-low", **values)
        tx.event("vm.traffic-low", "vm", vm, text, mbit_s=allowance.volume.throttled_mbit_s, **details)


def tidy(tx: Tx, limit: int) -> None:
    """Add at most ``limit`` old days to their months, and delete at most as many expired months."""
    today_ms = day_start_ms(tx.log_time_ms)
    for row in _take_oldest(tx, is_month=False, before_ms=today_ms - DAYS_KEPT * DAY_MS, limit=limit):
        month = msgspec.structs.replace(row, from_ms=month_start_ms(row.from_ms), is_month=True)
        tx.execute(_ADD, msgspec.structs.astuple(month))
    _take_oldest(tx, is_month=True, before_ms=today_ms - RETENTION_MS - _LONGEST_MONTH_MS, limit=limit)


def _take_oldest(tx: Tx, *, is_month: bool, before_ms: int, limit: int) -> list[_Row]:
    rows = tx.load(
        _Row,
        "SELECT * FROM traffic WHERE is_month = ? AND from_ms < ? "
        "ORDER BY from_ms, vm, customer, project, plan LIMIT ?",
        (is_month, before_ms, limit),
    )
    for row in rows:
        tx.execute(f"DELETE FROM traffic WHERE ({_KEY}) = (?, ?, ?, ?, ?, ?)", msgspec.structs.astuple(row)[:6])
    return rows


def find_volume(db: Database, plan: str) -> TrafficVolume | None:
    """Return the monthly volume of a plan, or None."""
    return db.load_one(TrafficVolume, "SELECT * FROM traffic_volume WHERE plan = ?", (plan,))


def find_allowance(db: Database, vm: str, plan: str, now_ms: int) -> Allowance | None:
    """Return the volume of a VM with this plan, or None. The traffic of an earlier customer is not counted."""
    volume = find_volume(db, plan)
    if volume is None:
        return None
    first_day = calendar_day(db.value(_ORDERED_AT, (vm,)) or 0)[1] if volume.period == "order" else 1
    (from_ms, until_ms), use = period_of(now_ms, first_day), last_use(db, vm)
    counted_bytes = db.value(
        "SELECT ifnull(sum(sent_bytes + iif(?, received_bytes, 0)), 0) FROM traffic "
        "WHERE vm = ? AND from_ms >= ? AND +customer = ?",
        (volume.counts == "both", vm, from_ms, use.customer if use else ""),
    )
    volume_bytes = volume.volume_bytes + extras_of(db, vm).traffic_gb * GIB
    return Allowance(msgspec.structs.replace(volume, volume_bytes=volume_bytes), from_ms, until_ms, counted_bytes)


def due_speed_mbit_s(db: Database, vm: str, plan: str, now_ms: int) -> int:
    """Return the speed to which a VM with this plan has to be limited for its traffic, or 0."""
    allowance = find_allowance(db, vm, plan, now_ms)
    if allowance is None or allowance.counted_bytes <= allowance.volume.volume_bytes:
        return 0
    return allowance.volume.throttled_mbit_s


def _date(time_ms: int) -> str:
    return rfc3339(time_ms)[: len("2027-01-31")]


def vm_traffic(db: Reader, vm: str, *, now_ms: int, customer: str | None = None) -> VmTraffic:
    """Return the traffic of a VM. With the ID of a ``customer``, only that from the time when it had the VM."""
    sql = "SELECT * FROM traffic WHERE vm = ? AND ifnull(customer = ?, true) ORDER BY from_ms"
    rows = db.load(_Row, sql, (vm, customer))
    months, month = _sum_by_period(rows, len("2027-01")), rfc3339(now_ms)[:7]
    present = next((period for period in months if period.period == month), TrafficPeriod(month, 0, 0))
    options = get_options(db, vm)
    allowance = find_allowance(db, vm, options.plan, now_ms)
    return VmTraffic(
        month=month,
        received_bytes=present.received_bytes,
        sent_bytes=present.sent_bytes,
        volume_bytes=allowance.volume.volume_bytes if allowance else None,
        volume_from=_date(allowance.from_ms) if allowance else None,
        volume_renews=_date(allowance.until_ms) if allowance else None,
        counted_bytes=allowance.counted_bytes if allowance else 0,
        throttled_mbit_s=options.throttled_mbit_s,
        days=_sum_by_period([row for row in rows if not row.is_month], len("2027-01-31")),
        months=months,
    )


def _sum_by_period(rows: list[_Row], name_length: int) -> list[TrafficPeriod]:
    groups: dict[str, list[_Row]] = {}
    for row in rows:
        groups.setdefault(rfc3339(row.from_ms)[:name_length], []).append(row)
    return [
        TrafficPeriod(period, sum(row.received_bytes for row in group), sum(row.sent_bytes for row in group))
        for period, group in groups.items()
    ]
