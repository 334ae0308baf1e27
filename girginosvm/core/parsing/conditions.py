"""Parses the conditions of a filter, such as ``vcpu>=4``. Imported by the command line: the standard library only."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

_CONDITION: Final = re.compile(r"\s*(\w+)\s*(!=|>=|<=|=|~|<|>)(.*)", re.S)
# Fields whose values are always in lower case.
_LOWER_CASE_FIELDS: Final = frozenset(
    {"state", "desired", "kind", "noun", "role", "firmware", "format", "acceleration"}
)
# These characters are removed from both ends of a value. No stored value begins or ends with them.
_SPACES_AND_QUOTES: Final = " \t\r\n\u00a0\"'“”‘’"


class Condition(NamedTuple):
    """One condition of a filter, with its value as it is compared."""

    field: str
    operator: str
    value: str

    def __str__(self) -> str:
        return "".join(self)


def parse_condition(text: str) -> Condition | None:
    """Return the condition, or None if the text is not one."""
    match = _CONDITION.fullmatch(text)
    if match is None:
        return None
    field, value = match[1].lower(), match[3].strip(_SPACES_AND_QUOTES)
    return Condition(field, match[2], value.lower() if field in _LOWER_CASE_FIELDS else value)
