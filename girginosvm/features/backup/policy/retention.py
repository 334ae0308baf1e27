"""Decides which backups a policy no longer keeps. Pure.

Whatever the input, these are never returned: the backup that has just succeeded, one that is newer than it, and a
protected one. Nothing is returned if that backup is not in the list or is damaged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

import msgspec

from girginosvm.features.shared.timestamps import calendar_day, calendar_year

_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
_THURSDAY: Final = 3  # 1 January 1970, counted from Monday


class Retention(msgspec.Struct, frozen=True):
    """How many backups stay: the ``last`` ones, and the newest of that many hours, days and so on that have one.

    All that are less than ``within_ms`` older than the new one stay, too. What feature level 4 has added is not stored
    unless it is above 0.
    """

    last: int = 0
    daily: int = 0
    weekly: int = 0
    monthly: int = 0
    hourly: int | msgspec.UnsetType = msgspec.UNSET
    yearly: int | msgspec.UnsetType = msgspec.UNSET
    within_ms: int | msgspec.UnsetType = msgspec.UNSET


class Candidate(NamedTuple):
    """A backup that one policy has made of one VM at one destination."""

    id: str
    taken_at_ms: int
    is_damaged: bool = False
    is_protected: bool = False
    is_verified: bool = False


# Takes the time of a backup, and returns a time of the day for which it counts.
Dating = Callable[[int], int]


def by_own_time(taken_at_ms: int) -> int:
    """Let a backup count for the day on which it was made."""
    return taken_at_ms


def expired(
    backups: Iterable[Candidate],
    retention: Retention,
    succeeded: str,
    datings: Sequence[Dating] = (by_own_time,),
    *,
    offset_ms: int = 0,
) -> list[str]:
    """Return the IDs of the backups to delete, the oldest first. ``succeeded`` is the ID of the new backup.

    A backup stays if it would stay with any one of the ``datings``. For hours it counts by its own time, in a zone that
    is ``offset_ms`` ahead of UTC; the hour that is repeated at the end of summer time counts twice.
    """
    newest_first = sorted(backups, key=lambda backup: (backup.taken_at_ms, backup.id), reverse=True)
    new = next((backup for backup in newest_first if backup.id == succeeded), None)
    if new is None or new.is_damaged:
        return []
    # Backups from a clock that was ahead would take the places of all real ones.
    counted = [new, *(backup for backup in newest_first if backup.taken_at_ms < new.taken_at_ms)]
    kept = {backup.id for backup in counted if new.taken_at_ms - backup.taken_at_ms < (retention.within_ms or 0)}
    for group in (counted, [backup for backup in counted if not backup.is_damaged]):
        kept.update(_newest_of_periods(group, retention.hourly or 0, lambda at_ms: (at_ms + offset_ms) // _HOUR_MS))
    for dating in datings:
        dated = [backup._replace(taken_at_ms=dating(backup.taken_at_ms)) for backup in counted]
        # A damaged backup never takes the place of a good one. It stays as long as a good one would.
        kept |= _kept(dated, retention) | _kept([backup for backup in dated if not backup.is_damaged], retention)
    return [backup.id for backup in reversed(counted[1:]) if backup.id not in kept and not backup.is_protected]


def _kept(newest_first: Sequence[Candidate], retention: Retention) -> set[str]:
    kept = {backup.id for backup in newest_first[: retention.last]}
    rules: tuple[tuple[int, Callable[[int], int]], ...] = (
        (retention.daily, _day),
        (retention.weekly, _week),
        (retention.monthly, _month),
        (retention.yearly or 0, calendar_year),
    )
    for count, period_of in rules:
        kept.update(_newest_of_periods(newest_first, count, period_of))
    return kept


def _newest_of_periods(newest_first: Sequence[Candidate], count: int, period_of: Callable[[int], int]) -> list[str]:
    newest_by_period: dict[int, str] = {}
    for backup in newest_first if count else ():
        newest_by_period.setdefault(period_of(backup.taken_at_ms), backup.id)
    return list(newest_by_period.values())[:count]


def _day(at_ms: int) -> int:
    return at_ms // _DAY_MS


def _week(at_ms: int) -> int:
    return (_day(at_ms) + _THURSDAY) // 7


def _month(at_ms: int) -> int:
    """Return the same number for all times of a month: the day before its first."""
    return _day(at_ms) - calendar_day(at_ms)[1]
