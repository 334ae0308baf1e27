"""Parses and formats sizes, durations and whole numbers."""

from __future__ import annotations

import contextlib
import re
from typing import Final

from girginosvm.core.parsing.text import fold_case

KIB: Final = 1024
MIB: Final = 1024**2
GIB: Final = 1024**3
TIB: Final = 1024**4
MIN_DEAD_AFTER_MS: Final = 500
MAX_DEAD_AFTER_MS: Final = 3_600_000

_NAMES: Final = {KIB: "KiB", MIB: "MiB", GIB: "GiB", TIB: "TiB"}
_FACTORS: Final = {"": 0, "b": 1} | {
    letter + ending: factor
    for letter, factor in (("k", KIB), ("m", MIB), ("g", GIB), ("t", TIB))
    for ending in ("", "b", "i", "ib")
}
_MAX_CHARACTERS: Final = 64
_SIZE: Final = r"([0-9]+)(?:[.,]([0-9]+))?\s*([a-z]*)"
# Ambiguous: 8,192 and 8.192 mean eight thousand in some countries and eight in others.
_GROUPED: Final = r"[0-9]{1,3}([., '_][0-9]{3})+\s*[a-z]*"
# As network speeds are written: 100Mbit, 100Mbps, 100Mb/s.
_BITS: Final = r"((?i:bits?)|[KMGTkmgt]bps|[KMGT]b)(/s)?$"
_SECONDS: Final = {"s": 1, "sec": 1, "m": 60, "min": 60, "h": 3600, "d": 86_400}
_DURATION_PART: Final = r"([0-9]{1,9}(?:[.,][0-9]{1,2})?) *(sec|min|[smhd]) *"


def _check_length(text: str) -> None:
    if len(text) > _MAX_CHARACTERS:
        raise ValueError(f"{text[:20]!r}... is too long for a number")


def parse_duration_s(text: str) -> int:
    """Return the seconds of a duration in a command of the log: ``20``, ``1.5h`` or ``1h30m``. Raises ValueError.

    Released commands depend on the result, so it never changes. ``durations.read_duration`` reads what people type.
    """
    _check_length(text)
    folded = fold_case(text)
    folded += "s" if folded.isdecimal() else ""
    if not re.fullmatch(f"(?:{_DURATION_PART})+", folded):
        raise ValueError(f"{text!r} is not a duration; examples: 20s, 15m, 1h, 7d")
    parts = re.findall(_DURATION_PART, folded)
    return round(sum(float(number.replace(",", ".")) * _SECONDS[unit] for number, unit in parts))


def format_duration(seconds: int) -> str:
    """Return a duration as ``parse_duration_s`` accepts it, such as ``1h30m``. It is empty for 0."""
    parts = {"d": seconds // 86_400, "h": seconds // 3600 % 24, "m": seconds // 60 % 60, "s": seconds % 60}
    return "".join(f"{count}{unit}" for unit, count in parts.items() if count)


def parse_dead_after_ms(text: str) -> int:
    """Return the milliseconds of ``800ms``, ``1.5s`` or ``2m``, and 0 for ``off``. Raises ValueError.

    The unit is required: 800 could be meant as seconds or as milliseconds.
    """
    _check_length(text)
    folded = fold_case(text)
    if folded == "off":
        return 0
    match = re.fullmatch(r"([0-9]{1,9}(?:[.,][0-9]{1,2})?) *(ms|sec|min|[smh])", folded)
    if match:
        duration_ms = round(float(match[1].replace(",", ".")) * (1 if match[2] == "ms" else 1000 * _SECONDS[match[2]]))
        if MIN_DEAD_AFTER_MS <= duration_ms <= MAX_DEAD_AFTER_MS:
            return duration_ms
    raise ValueError(f"{text!r} is neither a duration from 500ms to 1h, with its unit, nor off; examples: 800ms, 5s")


def parse_replace_after_s(text: str) -> int:
    """Return the seconds of ``30m`` or ``2h``, and 0 for ``off``. Raises ValueError."""
    _check_length(text)
    if fold_case(text) == "off":
        return 0
    with contextlib.suppress(ValueError):
        if 60 <= (duration_s := parse_duration_s(text)) <= 30 * 86_400:
            return duration_s
    raise ValueError(f"{text!r} is neither a duration from 1m to 30d nor off; examples: 30m, 2h")


def parse_size(text: str, unit: int, *, default_factor: int = 0) -> int:
    """Return ``text`` as a whole number of ``unit``: with MIB, both ``8GiB`` and ``8192`` are 8192.

    Suffixes are binary (8G of memory means 8 GiB) and ignore case. ``default_factor`` applies to numbers without a
    suffix, if it is not ``unit``. Raises ValueError for anything else, and for sizes that are not a multiple of the
    unit.
    """
    _check_length(text)
    folded = fold_case(text)
    if re.fullmatch(_GROUPED, folded):
        raise ValueError(f"{text!r} is ambiguous; write the number without separators, such as 8192 or 8GiB")
    match = re.fullmatch(_SIZE, folded)
    factor = _FACTORS.get(match[3]) if match else None
    if match is None or factor is None:
        raise ValueError(f"{text!r} is not a size; examples: 8192, 8GiB, 512M")
    decimals = match[2] or ""
    size = int(match[1] + decimals) * (factor or default_factor or unit)
    scale = unit * int("1" + "0" * len(decimals))
    if size % scale:
        raise ValueError(f"{text!r} is not a whole number of {_NAMES.get(unit, 'bytes')}")
    return size // scale


def parse_rate_mib_s(text: str) -> int:
    """Return the MiB per second of ``100``, ``100M``, ``100MiB/s`` or ``1G``. Raises ValueError, also for bits."""
    _check_length(text)
    with contextlib.suppress(ValueError):
        return parse_whole_number(text)
    if re.search(_BITS, text.strip()):
        raise ValueError(f"{text!r} is in bits; write bytes per second, such as 100MiB/s (about 840 Mbit/s)")
    size = re.sub(r"\s*/\s*s$", "", fold_case(text))
    match = re.fullmatch(_SIZE, size)
    if match is None or match[3] not in _FACTORS:
        raise ValueError(f"{text!r} is not a rate; examples: 100, 100MiB/s, 1G")
    return parse_size(size, MIB)


def parse_whole_number(text: str) -> int:
    """Return ``text`` as a whole number. Raises ValueError."""
    _check_length(text)
    stripped = text.strip()
    if not re.fullmatch(r"[+-]?[0-9]+(_[0-9]+)*", stripped):
        if re.fullmatch(_GROUPED, stripped):
            raise ValueError(f"{text!r} is ambiguous; write the number without separators")
        raise ValueError(f"{text!r} is not a whole number")
    return int(stripped)


def format_size(size: int) -> str:
    """Format a number of bytes for users: ``80 GiB``, ``1.5 GiB``, ``512 MiB``."""
    for unit, name in ((TIB, "TiB"), (GIB, "GiB"), (MIB, "MiB"), (KIB, "KiB")):
        if abs(size) >= unit:
            value = size / unit
            return f"{value:,.0f} {name}" if value == int(value) else f"{value:,.1f} {name}"
    return f"{size} B"
