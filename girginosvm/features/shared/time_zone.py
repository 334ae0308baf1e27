"""A time zone as a rule that needs no time zone data. Pure.

Nodes can have different time zone data. So the node that gets a request looks the zone up, and the log has its name and
its rule: the POSIX form that ends each file of the time zone database (RFC 8536, 3.3), as in
``Europe/Berlin CET-1CEST,M3.5.0,M10.5.0/3``.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.timestamps import calendar_day, calendar_year, first_of_month_ms

_HOUR_MS: Final = 3_600_000
_DAY_MS: Final = 24 * _HOUR_MS
_NAME: Final = r"(?:[A-Za-z]{3,}|<[A-Za-z0-9+-]{3,}>)"
_TIME: Final = r"[+-]?[0-9]{1,3}(?::[0-9]{2}){0,2}"
_CHANGE: Final = rf",(M(?:[1-9]|1[0-2])\.[1-5]\.[0-6]|J?[0-9]{{1,3}})(?:/({_TIME}))?"
_RULE: Final = re.compile(rf"{_NAME}({_TIME})(?:{_NAME}({_TIME})?{_CHANGE}{_CHANGE})?")


class _Change(NamedTuple):
    """A yearly change of the clocks. ``time_ms`` is by the clocks before it."""

    day: str
    time_ms: int
    offset_before_ms: int
    offset_after_ms: int

    def at_ms(self, year: int) -> int:
        """Return when it happens in a year."""
        return _midnight_ms(self.day, year) + self.time_ms - self.offset_before_ms


class TimeZone(NamedTuple):
    """A zone whose clocks are ``standard_ms`` ahead of UTC, apart from its ``changes``."""

    name: str = "UTC"
    standard_ms: int = 0
    changes: tuple[_Change, ...] = ()

    def offset_ms(self, at_ms: int) -> int:
        """Return how far its clocks are ahead of UTC at a time."""
        if not self.changes:
            return self.standard_ms
        year = calendar_year(at_ms)
        # Of two changes at the same time, that of the later year counts: this is how a whole year of summer is written.
        times = [(change.at_ms(each), each, change) for each in range(year - 2, year + 2) for change in self.changes]
        return max(entry for entry in times if entry[0] <= at_ms)[2].offset_after_ms

    def local_ms(self, at_ms: int) -> int:
        """Return the time at which clocks in UTC show what those of this zone show at ``at_ms``."""
        return at_ms + self.offset_ms(at_ms)

    def reached_ms(self, at_ms: int) -> int:
        """Return the latest local time that the clocks have shown so far. It stands still while an hour is repeated."""
        shown = (time_ms - 1 + change.offset_before_ms for time_ms, change in self._near(at_ms) if time_ms <= at_ms)
        return max((self.local_ms(at_ms), *shown))

    def first_at_ms(self, local_ms: int) -> int:
        """Return when the clocks first show a local time, or else when they skip it."""
        offsets = {self.standard_ms, *(change.offset_after_ms for change in self.changes)}
        candidates = (*(local_ms - offset for offset in offsets), *(time_ms for time_ms, _ in self._near(local_ms)))
        return min(time_ms for time_ms in candidates if self.local_ms(time_ms) >= local_ms)

    def _near(self, at_ms: int) -> list[tuple[int, _Change]]:
        """Return the changes within two days of a time, each with its own time."""
        year = calendar_year(at_ms)
        times = ((change.at_ms(each), change) for change in self.changes for each in (year - 1, year, year + 1))
        return [(time_ms, change) for time_ms, change in times if abs(time_ms - at_ms) < 2 * _DAY_MS]


def zone_name(text: str) -> str:
    """Return the name of a stored zone."""
    return text.partition(" ")[0] or "UTC"


def stored_zone(pointer: str, text: str) -> str:
    """Return the zone in a field of a command as it is stored: empty for UTC. Raises Invalid if it has no rule."""
    try:
        return "" if parse_zone(text).name == "UTC" else text
    except ValueError:
        detail = phrase("{value} is not a time zone that this node knows, such as Europe/Istanbul", value=repr(text))
        errors = (field_error(pointer, detail),)
        raise Invalid("body-invalid", detail, hint="timedatectl list-timezones", errors=errors) from None


def parse_zone(text: str) -> TimeZone:
    """Return the zone for a name with its rule; an empty text is UTC. Raises ValueError."""
    if text in ("", "UTC"):
        return TimeZone()
    name, _, rule = text.partition(" ")
    if not (match := _RULE.fullmatch(rule)):
        raise ValueError(f"{rule!r} is not a rule of a time zone")
    standard, summer, first_day, first_time, last_day, last_time = match.groups()
    standard_ms = -_duration_ms(standard)  # POSIX counts to the west
    if not first_day:
        return TimeZone(name, standard_ms)
    summer_ms = -_duration_ms(summer) if summer else standard_ms + _HOUR_MS
    begins = _Change(first_day, _duration_ms(first_time or "2"), standard_ms, summer_ms)
    ends = _Change(last_day, _duration_ms(last_time or "2"), summer_ms, standard_ms)
    return TimeZone(name, standard_ms, (begins, ends))


def _duration_ms(text: str) -> int:
    hours, minutes, seconds, *_ = (*map(int, text.lstrip("+-").split(":")), 0, 0)
    return (-1000 if text.startswith("-") else 1000) * (3600 * hours + 60 * minutes + seconds)


def _midnight_ms(day: str, year: int) -> int:
    """A day is Mmonth.week.weekday, where week 5 is the last; Jn, which never counts 29 February; or n, from 0."""
    if day.startswith("J"):
        month, number = (1, int(day[1:])) if int(day[1:]) < 60 else (3, int(day[1:]) - 59)
        return first_of_month_ms(year, month) + (number - 1) * _DAY_MS
    if not day.startswith("M"):
        return first_of_month_ms(year, 1) + int(day) * _DAY_MS
    month, week, weekday = map(int, day[1:].split("."))
    first_ms = first_of_month_ms(year, month)
    found_ms = first_ms + ((weekday - calendar_day(first_ms)[2]) % 7 + 7 * (week - 1)) * _DAY_MS
    return found_ms if calendar_day(found_ms)[0] == month else found_ms - 7 * _DAY_MS
