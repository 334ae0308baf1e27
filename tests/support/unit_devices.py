"""Reads which devices the services of the package may use."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

UNITS: Final = sorted((Path(__file__).parents[2] / "packaging/rpm").glob("*.service"))


def allowed_devices() -> set[tuple[str, str]]:
    """Return each device in a ``DeviceAllow``, with the name in the comment above it or an empty string."""
    text = "".join(unit.read_text() for unit in UNITS)
    return {(device, name) for name, device in re.findall(r"(?m)^(?:# (/dev/\S+)\n)?DeviceAllow=(\S+)", text)}
