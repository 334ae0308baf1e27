"""What commands of schedules do before feature level 3."""

from __future__ import annotations

from girginosvm.features.vm.schedule.cron import Cron
from girginosvm.state.tx import Tx


def cron_as_written(tx: Tx, text: str) -> str:
    """Accept neither `@midnight`, `@yearly` nor full names, and any step."""
    return text


def next_run_within_eight_years(tx: Tx, cron: Cron, after_ms: int) -> int:
    """Find no date that is rarer than 29 February."""
    return cron.next_after(after_ms, years=8)
