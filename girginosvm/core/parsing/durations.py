"""Reads durations as people type them, for the command line, the API, the panel and the settings. Pure.

For restic and journalctl, ``m`` or ``M`` is a month. Here ``m`` is a minute, so a value that may mean months is
refused, or gets a warning. The log has durations in the narrower form of ``units.parse_duration_s``.
"""

from __future__ import annotations

import re
from itertools import pairwise
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from girginosvm.core.parsing.text import fold_case

if TYPE_CHECKING:
    from girginosvm.core.texts.messages import Message

# What the usual values of an option are measured in. A timeout of seconds or minutes is never meant in months.
Scale = Literal["seconds", "hours", "days"]

_HOUR_S: Final = 3600
_DAY_S: Final = 86_400
_SECONDS: Final = {
    name: seconds
    for names, seconds in (
        ("s sec secs second seconds", 1),
        ("m min mins minute minutes", 60),
        ("h hr hrs hour hours", _HOUR_S),
        ("d day days", _DAY_S),
        ("w week weeks", 7 * _DAY_S),
        ("month months", 30 * _DAY_S),
        ("y year years", 365 * _DAY_S),
    )
    for name in names.split()
}
_PART: Final = r"([0-9]{1,9}(?:[.,][0-9]{1,2})?) *([a-z]+) *"
_MAX_CHARACTERS: Final = 64


class UnclearDuration(ValueError):
    """A duration that can be read in two ways. Its argument is the message."""


class Duration(NamedTuple):
    """A duration, with a warning if the user may have meant another one."""

    seconds: int
    warning: Message | None = None


def read_duration(text: str, scale: Scale = "seconds") -> Duration:
    """Read ``90``, ``1.5h``, ``1h30m``, ``2 weeks`` or ``1y``. A month is 30 days, and a year is 365 days.

    Raises UnclearDuration for a value that would be misread, and ValueError for a text that is not a duration.
    """
    folded = fold_case(text[: _MAX_CHARACTERS + 1])
    is_bare = folded.isdecimal()
    folded += "s" if is_bare else ""
    parts = re.findall(_PART, folded) if re.fullmatch(f"(?:{_PART})+", folded) else []
    if len(text) > _MAX_CHARACTERS or not parts or any(unit not in _SECONDS for _, unit in parts):
        raise ValueError(f"{text[:_MAX_CHARACTERS]!r} is not a duration; examples: 20s, 15m, 1h, 7d, 2w")
    units = [unit for _, unit in parts]
    seconds = round(sum(float(number.replace(",", ".")) * _SECONDS[unit] for number, unit in parts))
    # In 1h30m, the hours show that minutes follow.
    has_lone_m = "m" in units and _HOUR_S not in (_SECONDS[unit] for unit in units[: units.index("m")])
    if has_lone_m and _suggests_months(text, units, scale):
        raise UnclearDuration(_months_or_minutes(text))
    if scale != "seconds" and any(_SECONDS[first] < _SECONDS[second] for first, second in pairwise(units)):
        raise UnclearDuration(_wrong_order(text))
    if is_bare and seconds and scale != "seconds":
        return Duration(seconds, _taken_as_seconds(text))
    is_doubtful = has_lone_m and (scale == "days" or (scale == "hours" and _has_capital_m(text)))
    return Duration(seconds, _taken_as_minutes(text) if is_doubtful else None)


def _suggests_months(text: str, units: list[str], scale: Scale) -> bool:
    """Return whether the ``m`` stands where restic has months, as in 1m14d and 1y6m, or is a capital letter."""
    sizes = [_SECONDS[unit] for unit in units]
    if max(sizes[units.index("m") :]) >= _DAY_S or max(sizes) > _DAY_S:
        return True
    return scale == "days" and _has_capital_m(text)


def _has_capital_m(text: str) -> bool:
    return re.search(r"[0-9 ]M(?![^\W\d])", text) is not None


def _months_or_minutes(text: str) -> Message:
    from girginosvm.core.texts.phrases import phrase  # slow to import for the command line

    return phrase(
        "{value} could mean months or minutes; write months as days, such as 30d, and minutes as in 1h30m or 5min",
        value=repr(text),
    )


def _wrong_order(text: str) -> Message:
    from girginosvm.core.texts.phrases import phrase

    return phrase(
        "{value} has a smaller unit before a larger one; begin with the largest, as in 1d12h (m means minutes, not "
        "months)",
        value=repr(text),
    )


def _taken_as_seconds(text: str) -> Message:
    from girginosvm.core.texts.phrases import phrase

    return phrase(
        "{value} has no unit, so it means {value} seconds; for hours or days, write {value}h or {value}d",
        value=text.strip(),
    )


def _taken_as_minutes(text: str) -> Message:
    from girginosvm.core.texts.phrases import phrase

    return phrase("the m in {value} means minutes, not months; write months as days, such as 90d", value=text.strip())
