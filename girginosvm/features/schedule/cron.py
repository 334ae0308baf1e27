"""Parses five-field cron expressions as in crontab(5), and finds their next time in UTC. Pure.

No library is used: entries of the log depend on the result, so it must never change with an update.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.timestamps import calendar_day

_MINUTE_MS: Final = 60_000
_DAY_MS: Final = 1440 * _MINUTE_MS
_SEARCHED_DAYS: Final = 8 * 366 + 1  # from one 29 February to the next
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
_PART: Final = re.compile(r"(\*|(\w+)(?:-(\w+))?)(?:/(\d+))?", re.ASCII)


class Cron(NamedTuple):
    """A parsed cron expression, with the values that each field allows.

    ``needs_both`` says that both day and weekday must match. If neither field begins with ``*``, one is enough.
    """

    minutes: list[int]
    hours: list[int]
    days: list[int]
    months: list[int]
    weekdays: list[int]
    needs_both: bool

    def next_after(self, time_ms: int) -> int:
        """Return the first matching minute after ``time_ms``. Raises ValueError if there is none."""
        for midnight_ms in range(time_ms - time_ms % _DAY_MS, time_ms + _SEARCHED_DAYS * _DAY_MS, _DAY_MS):
            for hour in self.hours if self._matches(*calendar_day(midnight_ms)) else ():
                for minute in self.minutes:
                    if (due_ms := midnight_ms + (60 * hour + minute) * _MINUTE_MS) > time_ms:
                        return due_ms
        raise ValueError(phrase("no date matches it"))

    def _matches(self, month: int, day: int, weekday: int) -> bool:
        matches = day in self.days, any(wanted % 7 == weekday % 7 for wanted in self.weekdays)
        return month in self.months and (all(matches) if self.needs_both else any(matches))


def parse_cron(text: str) -> Cron:
    """Parse a cron expression. Raises ValueError with the reason if it is invalid."""
    text = text.strip().lower()
    words = _SHORT_FORMS.get(text, text).split()
    if len(words) != len(_FIELDS):
        raise ValueError(
            phrase("it has {count} fields instead of five: minute, hour, day, month and weekday", count=len(words))
        )
    minutes, hours, days, months, weekdays = (_values(word, *field) for word, field in zip(words, _FIELDS, strict=True))
    return Cron(minutes, hours, days, months, weekdays, words[2].startswith("*") or words[4].startswith("*"))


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
