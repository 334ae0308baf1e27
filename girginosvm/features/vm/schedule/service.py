"""Reads, inserts and deletes the rows of schedules, for this and for other features."""

from __future__ import annotations

import msgspec

from girginosvm.features.vm.schedule import legacy
from girginosvm.features.vm.schedule.cron import Cron, parse_cron
from girginosvm.features.vm.schedule.records import StoredSchedule
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class ImportedSchedule(msgspec.Struct, frozen=True):
    """A schedule of a VM that joins the cluster with its node."""

    id: str
    what: str
    cron: str
    keep: int
    zone: str | msgspec.UnsetType = msgspec.UNSET  # unset: UTC


@since(level=5, before=legacy.no_zone_sql)
def zone_sql(db: Reader | Tx) -> str:
    """Return the SQL for the stored zone of the schedule ``s``. It is empty for UTC."""
    return "ifnull((SELECT zone FROM schedule_zone WHERE schedule = s.id), '')"


def find_schedule(db: Reader | Tx, schedule: str) -> StoredSchedule | None:
    """Return the schedule with this ID."""
    return db.load_one(StoredSchedule, f"SELECT *, {zone_sql(db)} AS zone FROM schedule s WHERE id = ?", (schedule,))


def schedules_of(db: Reader | Tx, vm: str) -> list[StoredSchedule]:
    """Return the schedules of a VM, the oldest first."""
    sql = f"SELECT *, {zone_sql(db)} AS zone FROM schedule s WHERE vm = ? ORDER BY created_index, id"
    return db.load(StoredSchedule, sql, (vm,))


def exported_schedules(db: Reader | Tx, vm: str) -> tuple[ImportedSchedule, ...]:
    """Return the schedules of a VM for its backup, or for another cluster."""
    rows = schedules_of(db, vm)
    return tuple(ImportedSchedule(row.id, row.action, row.cron, row.keep, row.zone or msgspec.UNSET) for row in rows)


@since(level=5, before=legacy.without_zone)
def _usable_zone(tx: Tx, zone: str) -> str:
    return zone


@since(level=3, before=legacy.next_run_within_eight_years)
def next_run_ms(tx: Tx, cron: Cron, after_ms: int) -> int:
    """Return the time of the first run after this one. Raises ValueError if there is none."""
    return cron.next_after(after_ms)


def insert_schedule(tx: Tx, vm: str, schedule: ImportedSchedule) -> int:
    """Insert a schedule, and return the time of its first run."""
    columns = msgspec.structs.asdict(schedule)
    zone = _usable_zone(tx, columns.pop("zone") or "")
    next_ms = next_run_ms(tx, parse_cron(schedule.cron, zone), tx.log_time_ms)
    if zone:
        tx.insert("schedule_zone", schedule=schedule.id, vm=vm, zone=zone)
    tx.insert("schedule", created_index=tx.index, vm=vm, next_ms=next_ms, last_ms=0, result="", operation="", **columns)
    return next_ms


@since(level=5, before=legacy.no_zone_to_delete)
def _delete_zone(tx: Tx, schedule: str) -> None:
    tx.execute("DELETE FROM schedule_zone WHERE schedule = ?", (schedule,))


def delete_schedule(tx: Tx, schedule: str) -> None:
    """Delete a schedule with its zone."""
    tx.execute("DELETE FROM schedule WHERE id = ?", (schedule,))
    _delete_zone(tx, schedule)
