"""Reads a list of VLANs, such as ``10,20,30-39``."""

from __future__ import annotations

import itertools
import re
from typing import Final

from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.texts.phrases import phrase

MAX_VLANS_CHARS: Final = 2000
_LAST_VLAN: Final = 4094


def normalize_vlans(text: str) -> str:
    """Return the VLANs in rising order, with neighbours joined to ranges. Raises Invalid ``body-invalid``."""
    if len(text) > MAX_VLANS_CHARS:
        raise _invalid(text)
    numbers: set[int] = set()
    for part in re.findall(r"[^,;\s]+", re.sub(r"\s*[-\N{EN DASH}]\s*", "-", text)):
        found = re.fullmatch(r"([0-9]{1,4})(?:-([0-9]{1,4}))?", part)
        first, last = (int(found[1]), int(found[2] or found[1])) if found else (0, 0)
        if not 1 <= first <= last <= _LAST_VLAN:
            raise _invalid(part)
        numbers.update(range(first, last + 1))
    groups = itertools.groupby(enumerate(sorted(numbers)), key=lambda pair: pair[1] - pair[0])
    runs = ([number for _, number in group] for _, group in groups)
    return ",".join(f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)


def _invalid(part: str) -> Invalid:
    detail = phrase("{text} is not a VLAN from 1 to 4094, or a range such as 30-39", text=repr(part[:40]))
    return Invalid("body-invalid", detail, errors=(field_error("/vlans", detail),))
