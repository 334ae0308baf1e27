"""Parses five-field cron expressions as in crontab(5), and finds their next time. Pure.

No library is used: entries of the log depend on the result, so it must never change with an update.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.time_zone import TimeZone, parse_zone
from girginosvm.features.shared.timestamps import calendar_day

_MINUTE_MS: Final = 60_000
_DAY_MS: Final = 1440 * _MINUTE_MS
_SEARCHED_YEARS: Final = 40  # the longest time between two 29 Februaries that are the same weekday
_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WEEKDAYS: Final = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
# Each field has a name, its lowest and highest value, and the names of its values from the lowest on.
_FIELDS: Final = (
    (phrase("minute"), 0, 59, ()),
    (phrase("hour"), 0, 23, ()),
    (phrase("day"), 1, 31, ()),
    (phrase("month"), 1, 12, _MONTHS),
    (phrase("weekday"), 0, 7, _WEEKDAYS),
)
_SHORT_FORMS: Final = {"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@weekly": "0 0 * * 0", "@monthly": "0 0 1 * *"}
# Further spellings, with the one that is stored: a VM can take its schedules to a cluster of an older release.
_OTHER_SHORT_FORMS: Final = {"@midnight": "@daily", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *"}
_FULL_NAME: Final = re.compile(
    r"\b(january|february|march|april|june|july|august|september|october|november|december"
    r"|(sun|mon|tues|wednes|thurs|fri|satur)day)\b",
    re.ASCII | re.IGNORECASE,
)
_VARIABLE: Final = re.compile(r"(\w+)\s*=", re.ASCII)
_STEP: Final = re.compile(r"/([0-9]+)")
_PART: Final = re.compile(r"(\*|(\w+)(?:-(\w+))?)(?:/(\d+))?", re.ASCII)


class Cron(NamedTuple):
    """A parsed cron expression, with the values that each field allows.

    ``needs_both`` says that both day and weekday must match. If neither field begins with ``*``, one is enough.
    Each local time of ``zone`` counts once: a repeated one at its first occurrence, a skipped one when the clocks jump.
    """

    minutes: list[int]
    hours: list[int]
    days: list[int]
    months: list[int]
    weekdays: list[int]
    needs_both: bool
    zone: TimeZone = TimeZone()

    def next_after(self, time_ms: int, *, years: int = _SEARCHED_YEARS) -> int:
        """Return the first matching minute after ``time_ms``. Raises ValueError if there is none."""
        return self.zone.first_at_ms(self._next_local_ms(self.zone.reached_ms(time_ms), years))

    def opening_of_window(self, time_ms: int, window_ms: int) -> int:
        """Return the last matching minute, if that is less than ``window_ms`` before ``time_ms``, or else that time."""
        local_ms = self._last_local_ms(self.zone.reached_ms(time_ms), window_ms + _DAY_MS)
        opened_ms = time_ms if local_ms is None else self.zone.first_at_ms(local_ms)
        return opened_ms if time_ms < opened_ms + window_ms else time_ms

    def _next_local_ms(self, time_ms: int, years: int) -> int:
        for midnight_ms in range(time_ms - time_ms % _DAY_MS, time_ms + (years * 366 + 1) * _DAY_MS, _DAY_MS):
            for hour in self.hours if self._matches(*calendar_day(midnight_ms)) else ():
                for minute in self.minutes:
                    if (due_ms := midnight_ms + (60 * hour + minute) * _MINUTE_MS) > time_ms:
                        return due_ms
        raise ValueError(phrase("no date matches it"))

    def _last_local_ms(self, time_ms: int, searched_ms: int) -> int | None:
        for midnight_ms in range(time_ms - time_ms % _DAY_MS, time_ms - searched_ms - _DAY_MS, -_DAY_MS):
            for hour in reversed(self.hours) if self._matches(*calendar_day(midnight_ms)) else ():
                for minute in reversed(self.minutes) if midnight_ms + 60 * hour * _MINUTE_MS <= time_ms else ():
                    if (opened_ms := midnight_ms + (60 * hour + minute) * _MINUTE_MS) <= time_ms:
                        return opened_ms
        return None

    def _matches(self, month: int, day: int, weekday: int) -> bool:
        if month not in self.months:
            return False
        matches = day in self.days, any(wanted % 7 == weekday % 7 for wanted in self.weekdays)
        return all(matches) if self.needs_both else any(matches)


def to_stored_form(text: str) -> str:
    """Return the expression of a new schedule as it is stored.

    Raises ValueError for a form of crontab(5) that is not supported, or that would not do what it seems to.
    """
    words = text.split()
    if variable := _VARIABLE.match(text):
        raise ValueError(
            phrase(
                "{name}= is not supported; write only the times, and give a time zone with --schedule-zone",
                name=variable[1],
            )
        )
    if words and words[0].startswith("@"):
        return _stored_short_form(words)
    if "~" in text:
        raise ValueError(phrase("random times with ~ are not supported; choose a fixed one"))
    if len(words) == len(_FIELDS):
        for word, (name, lowest, highest, _) in zip(words, _FIELDS, strict=True):
            _check_steps(word, name, highest - lowest + 1)
    return _FULL_NAME.sub(lambda name: name[0][:3], text)


def _stored_short_form(words: list[str]) -> str:
    form, forms = words[0].lower(), [*_SHORT_FORMS, *_OTHER_SHORT_FORMS]
    if form not in forms:
        raise ValueError(
            phrase("{form} is not supported; write five fields, or one of {forms}", form=form, forms=", ".join(forms))
        )
    if len(words) > 1:
        raise ValueError(phrase("nothing may follow {form}", form=form))
    return _OTHER_SHORT_FORMS.get(form, words[0])


def _check_steps(word: str, name: Message, count: int) -> None:
    """Refuse a step that is larger than its field: ``*/90`` as the minute runs every hour, not every 90 minutes."""
    if (step := max(map(int, _STEP.findall(word)), default=0)) > count:
        raise ValueError(
            phrase(
                "the step {step} of the {name} is larger than {count}: a step counts only within its field",
                step=step,
                name=name,
                count=count,
            )
        )


def parse_cron(text: str, zone: str = "") -> Cron:
    """Parse a cron expression and its zone in their stored forms. Raises ValueError with the reason."""
    text = text.strip().lower()
    words = _SHORT_FORMS.get(text, text).split()
    if len(words) != len(_FIELDS):
        raise ValueError(
            phrase("it has {count} fields instead of five: minute, hour, day, month and weekday", count=len(words))
        )
    minutes, hours, days, months, weekdays = (_values(word, *field) for word, field in zip(words, _FIELDS, strict=True))
    needs_both = words[2].startswith("*") or words[4].startswith("*")
    return Cron(minutes, hours, days, months, weekdays, needs_both, parse_zone(zone))


def _values(word: str, name: Message, lowest: int, highest: int, names: tuple[str, ...]) -> list[int]:
    def number(text: str) -> int:
        value = lowest + names.index(text) if text in names else int(text) if text.isdecimal() else -1
        if not lowest <= value <= highest:
            raise ValueError(
                phrase(
                    "the {name} {value} is not from {lowest} to {highest}",
                    name=name,
                    value=text,
                    lowest=lowest,
                    highest=highest,
                )
            )
        return value

    values: set[int] = set()
    for part in word.split(","):
        match = _PART.fullmatch(part)
        if match is None or (match[4] and not int(match[4])):
            raise ValueError(
                phrase(
                    "the {name} {part} is neither *, a value nor a range, with an optional /step",
                    name=name,
                    part=repr(part),
                )
            )
        first = number(match[2]) if match[2] else lowest
        last = number(match[3]) if match[3] else first if match[2] and not match[4] else highest
        last = 7 if names is _WEEKDAYS and last == 0 < first else last  # in mon-sun, Sunday is 7
        if last < first:
            raise ValueError(phrase("the range {part} ends before it begins", part=part))
        values.update(range(first, last + 1, int(match[4] or 1)))
    return sorted(values)
