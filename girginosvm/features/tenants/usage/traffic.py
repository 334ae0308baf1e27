"""Stores and reads the network traffic of VMs: by day, and after 62 days by month. Days and months are those of UTC."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.features.shared.timestamps import calendar_day, rfc3339
from girginosvm.features.tenants.usage.intervals import DAY_MS, RETENTION_MS, last_use
from girginosvm.features.vm.vm.options import get_options
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

Counts = Literal["sent", "both"]
DAYS_KEPT: Final = 62
_LONGEST_MONTH_MS: Final = 31 * DAY_MS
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


class TrafficVolume(Record, frozen=True, kw_only=True):
    """The traffic that a plan includes for each VM and month, and the speed beyond it; 0 if that stays the same."""

    plan: str
    volume_bytes: int
    counts: Counts
    throttled_mbit_s: int


class TrafficPeriod(msgspec.Struct, frozen=True):
    """The traffic of a day, such as 2027-01-31, or of a month, such as 2027-01."""

    period: str
    received_bytes: int
    sent_bytes: int


class VmTraffic(msgspec.Struct, frozen=True, kw_only=True):
    """The traffic of a VM in the present month, and in earlier days and months, the oldest first.

    ``volume_bytes`` is what its plan includes, or null. ``counted_bytes`` is the part of the traffic that counts
    towards it. ``throttled_mbit_s`` is the speed to which the VM is limited for exceeding it; 0 if it is not.
    """

    month: str
    received_bytes: int
    sent_bytes: int
    volume_bytes: int | None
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


def add_traffic(tx: Tx, vm: str, received_bytes: int, sent_bytes: int) -> None:
    """Add bytes to today's traffic of a VM, which may have been deleted since. An unmanaged VM is ignored."""
    if use := last_use(tx, vm):
        key = (vm, day_start_ms(tx.log_time_ms), 0, use.customer, use.project, use.plan)
        tx.execute(_ADD, (*key, received_bytes, sent_bytes))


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


def counted_bytes(db: Database, vm: str, counts: Counts, now_ms: int) -> int:
    """Return this month's traffic of a VM that counts towards a volume, without that of an earlier customer."""
    use = last_use(db, vm)
    total: int = db.value(
        "SELECT ifnull(sum(sent_bytes + iif(?, received_bytes, 0)), 0) FROM traffic "
        "WHERE vm = ? AND from_ms >= ? AND +customer = ?",
        (counts == "both", vm, month_start_ms(now_ms), use.customer if use else ""),
    )
    return total


def due_speed_mbit_s(db: Database, vm: str, plan: str, now_ms: int) -> int:
    """Return the speed to which a VM with this plan has to be limited for its traffic, or 0."""
    volume = find_volume(db, plan)
    if volume is None or counted_bytes(db, vm, volume.counts, now_ms) <= volume.volume_bytes:
        return 0
    return volume.throttled_mbit_s


def vm_traffic(db: Reader, vm: str, *, now_ms: int, customer: str | None = None) -> VmTraffic:
    """Return the traffic of a VM. With the ID of a ``customer``, only that from the time when it had the VM."""
    sql = "SELECT * FROM traffic WHERE vm = ? AND ifnull(customer = ?, true) ORDER BY from_ms"
    rows = db.load(_Row, sql, (vm, customer))
    months, month = _sum_by_period(rows, len("2027-01")), rfc3339(now_ms)[:7]
    present = next((period for period in months if period.period == month), TrafficPeriod(month, 0, 0))
    options = get_options(db, vm)
    volume = find_volume(db, options.plan)
    return VmTraffic(
        month=month,
        received_bytes=present.received_bytes,
        sent_bytes=present.sent_bytes,
        volume_bytes=volume.volume_bytes if volume else None,
        counted_bytes=counted_bytes(db, vm, volume.counts, now_ms) if volume else 0,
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
