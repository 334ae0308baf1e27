"""Fills texts that have one form for a count of 1 and another for other counts. The panel reads the same notation."""

from __future__ import annotations

import re
from typing import Final

_FORM: Final = r"((?:[^{}|]|\{\w+\})*)"
_PLURAL: Final = re.compile(rf"\{{(\w+)\|{_FORM}\|{_FORM}\}}")


def fill(template: str, /, **values: str | int) -> str:
    """Return the text with its values. ``{n|a VM|{n} VMs}`` is its first form if ``n`` is 1, otherwise its second."""
    return _PLURAL.sub(lambda match: match[2 if values[match[1]] == 1 else 3], template).format(**values)
