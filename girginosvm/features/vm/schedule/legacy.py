"""What commands of schedules do at lower feature levels."""

from __future__ import annotations

from girginosvm.features.vm.schedule.cron import Cron
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def cron_as_written(tx: Tx, text: str) -> str:
    """Accept neither `@midnight`, `@yearly` nor full names, and any step."""
    return text


def without_zone(tx: Tx, zone: str) -> str:
    """Run every schedule in UTC: there is no table for zones."""
    return ""


def no_zone_sql(db: Reader | Tx) -> str:
    """Return the SQL for the zone UTC, which all schedules have."""
    return "''"


def no_zone_to_delete(tx: Tx, schedule: str) -> None:
    """Delete nothing: there is no table for zones."""


def next_run_within_eight_years(tx: Tx, cron: Cron, after_ms: int) -> int:
    """Find no date that is rarer than 29 February."""
    return cron.next_after(after_ms, years=8)
