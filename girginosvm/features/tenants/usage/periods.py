"""Reads the period that a request for usage asks about."""

from __future__ import annotations

import re
import time
from typing import NamedTuple

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.timestamps import parse_time_ms
from girginosvm.features.tenants.usage.traffic import month_start_ms
from girginosvm.state.reader import Reader


class Period(NamedTuple):
    """A span of time that includes its beginning, and not its end."""

    from_ms: int
    to_ms: int


def present_time_ms(reader: Reader) -> int:
    """Return the time up to which open intervals count. In an idle cluster, the last log entry may be hours old."""
    return max(reader.log_time_ms + 1, time.time_ns() // 1_000_000)


def parse_period(reader: Reader, start: str, end: str) -> Period:
    """Return the period between two times, as far as it has passed. It is the present month unless they are given.

    With only an end, it begins with the month before that end.
    """
    now_ms = present_time_ms(reader)
    to_ms = _parse_time(end, "/to") if end else now_ms
    from_ms = _parse_time(start, "/from") if start else month_start_ms(to_ms - 1)
    if end and to_ms <= from_ms:
        detail = phrase("--until must be later than --since; the period ends before the time that --until names")
        raise Invalid("list-invalid", detail, errors=(field_error("/to", detail),))
    return Period(from_ms, max(from_ms, min(to_ms, now_ms)))


def _parse_time(text: str, pointer: str) -> int:
    try:
        return max(1, parse_time_ms(f"{text}-01" if re.fullmatch(r"[0-9]{4}-[0-9]{2}", text) else text))
    except (ValueError, OverflowError) as error:
        detail = phrase("{text} is not a time; examples: 2027-01, 2027-01-31, 2027-01-31T12:00:00Z", text=repr(text))
        raise Invalid("list-invalid", detail, errors=(field_error(pointer, detail),)) from error
