"""Parses the value of ``--since``: how long ago, a day, or a time, in the time zone of the host."""

from __future__ import annotations

import contextlib
import re
from datetime import datetime, time, timedelta
from typing import Final

from girginosvm.core.parsing.durations import UnclearDuration, read_duration
from girginosvm.core.parsing.text import fold_case

_EXAMPLES: Final = "examples: 1h ago, 90m, 2 days ago, yesterday, 14:30, 2026-05-18 14:30"
_MAX_CHARACTERS: Final = 64
_CLOCK: Final = r"([0-9]{1,2}):([0-9]{2})(?::([0-9]{2}))?"
_DAYS_BACK: Final = {"today": 0, "yesterday": 1}
# Dates with slashes are left out: 05/06 is in May or in June.
_DATE_FORMATS: Final = tuple(day + clock for day in ("%d.%m.%Y", "%Y-%m-%d") for clock in ("", " %H:%M", " %H:%M:%S"))


def parse_since(text: str, now_s: float) -> float:
    """Return the time that ``text`` names, in seconds since 1970. Raises ValueError, also for a time in the future."""
    words = " ".join(fold_case(text[: _MAX_CHARACTERS + 1]).split())
    since_s = None
    if len(text) <= _MAX_CHARACTERS:
        ago_s = _duration_s(" ".join(text.split()))
        with contextlib.suppress(ValueError, OverflowError, OSError):
            since_s = _parse(words, now_s) if ago_s is None else now_s - ago_s
    if since_s is None:
        reason = "needs a unit" if words.removesuffix(" ago").isdecimal() else "is not a time"
        raise ValueError(f"{text[:_MAX_CHARACTERS]!r} {reason}; {_EXAMPLES}")
    if since_s > now_s:
        raise ValueError(f"{text!r} is in the future; this host's clock shows {local_time(now_s)}")
    return max(since_s, 0)


def local_time(at_s: float) -> str:
    """Format a time as journalctl shows it: in the time zone of the host."""
    return datetime.fromtimestamp(at_s).astimezone().strftime("%Y-%m-%d %H:%M:%S")


def _parse(words: str, now_s: float) -> float:
    if words == "now":
        return now_s
    if re.fullmatch(r"@[0-9]+", words):
        return int(words[1:])
    if words and (match := re.fullmatch(rf"(today|yesterday)? ?(?:{_CLOCK})?", words)):
        day = datetime.fromtimestamp(now_s).astimezone().date() - timedelta(days=_DAYS_BACK.get(match[1], 0))
        hour, minute, second = (int(number or 0) for number in match.groups()[1:])
        return datetime.combine(day, time(hour, minute, second)).timestamp()
    for date_format in _DATE_FORMATS:
        with contextlib.suppress(ValueError):
            return datetime.strptime(words, date_format).astimezone().timestamp()
    return datetime.fromisoformat(words.upper().replace(" UTC", "Z")).timestamp()


def _duration_s(words: str) -> float | None:
    """Return the length of ``1h30m``, ``-2 days``, ``last hour`` or ``an hour ago``; None for other words."""
    words = re.sub(r"(?i)^-? ?(?:last )?| ?ago$", "", words)  # keeps the case: 1M is not 1m
    words = re.sub(r"(?i)^(?:an? |one )?(?=[a-z]+$)", "1 ", words)
    try:
        return None if words.isdecimal() else read_duration(words, "days").seconds
    except UnclearDuration:
        raise
    except ValueError:
        return None
