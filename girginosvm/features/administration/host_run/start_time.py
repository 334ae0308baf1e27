"""Reads the option `--at` of `node upgrade`."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.timestamps import parse_time_ms, readable_time

_DAY_MS: Final = 86_400_000
_MAX_DAYS: Final = 90


def parse_start_ms(text: str, now_ms: int) -> int:
    """Return the time at which a run begins, or 0 for an empty text. A time of day is the next one. Raises Invalid."""
    if not text:
        return 0
    try:
        if time_of_day := re.fullmatch(r"\s*([0-9]{1,2})(:.*)", text):
            return now_ms + (parse_time_ms(f"2000-01-01T{time_of_day[1]:0>2}{time_of_day[2]}") - now_ms) % _DAY_MS
        at_ms = parse_time_ms(text)
    except ValueError, OverflowError:
        raise _invalid(phrase("{text} is not a time such as 02:00 or 2027-05-18T02:00+03:00", text=text)) from None
    if not now_ms <= at_ms <= now_ms + _MAX_DAYS * _DAY_MS:
        now = readable_time(now_ms)
        raise _invalid(phrase("the time must be within the next {days} days; now it is {now}", days=_MAX_DAYS, now=now))
    return at_ms


def _invalid(detail: Message) -> Invalid:
    return Invalid("body-invalid", detail, errors=(field_error("/at", detail),))
