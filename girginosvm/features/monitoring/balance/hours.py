"""The hours of the day in which automatic moves may begin, such as ``22:00-06:00,12:00-13:00``. Pure."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.features.shared.time_zone import parse_zone

ALWAYS: Final = "always"
_DAY_MIN: Final = 24 * 60
_TIME: Final = r"\s*([0-9]{1,2})(?:[:.]([0-5][0-9]))?\s*"
_RANGE: Final = re.compile(f"{_TIME}[-\N{EN DASH}]{_TIME}")


def normal_hours(text: str) -> str:
    """Return hours as they are stored, which is an empty text for ``always``. Raises ValueError."""
    if text.strip().lower() in ("", ALWAYS):
        return ""
    return ",".join("-".join(f"{minute // 60:02}:{minute % 60:02}" for minute in each) for each in _ranges(text))


def is_within(hours: str, time_zone: str, at_ms: int) -> bool:
    """Return whether a time lies within stored hours. A range includes its beginning, and not its end."""
    now = parse_zone(time_zone).local_ms(at_ms) // 60_000 % _DAY_MIN
    return not hours or any(
        begin <= now < end if begin < end else not end <= now < begin for begin, end in _ranges(hours)
    )


def _ranges(text: str) -> list[tuple[int, int]]:
    ranges = []
    for part in text.split(","):
        if not (match := _RANGE.fullmatch(part)):
            raise ValueError(f"{part!r} is not a range of times")
        begin, end = (60 * int(match[n]) + int(match[n + 1] or 0) for n in (1, 3))
        if max(begin, end) > _DAY_MIN or begin % _DAY_MIN == end:
            raise ValueError(f"{part!r} is not a part of a day")
        ranges.append((begin % _DAY_MIN, end))
    return ranges
