"""Reads and inserts the rows of schedules, for this and for other features."""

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


def schedules_of(db: Reader | Tx, vm: str) -> list[StoredSchedule]:
    """Return the schedules of a VM, the oldest first."""
    return db.load(StoredSchedule, "SELECT * FROM schedule WHERE vm = ? ORDER BY created_index, id", (vm,))


@since(level=3, before=legacy.next_run_within_eight_years)
def next_run_ms(tx: Tx, cron: Cron, after_ms: int) -> int:
    """Return the time of the first run after this one. Raises ValueError if there is none."""
    return cron.next_after(after_ms)


def insert_schedule(tx: Tx, vm: str, schedule: ImportedSchedule) -> int:
    """Insert a schedule, and return the time of its first run."""
    next_ms = next_run_ms(tx, parse_cron(schedule.cron), tx.log_time_ms)
    columns = msgspec.structs.asdict(schedule)
    tx.insert("schedule", created_index=tx.index, vm=vm, next_ms=next_ms, last_ms=0, result="", operation="", **columns)
    return next_ms
