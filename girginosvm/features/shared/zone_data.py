"""Looks up time zones in the data of this host, on the node that gets a request."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Request
from girginosvm.features.shared.context import NodeContext

ZONE_DATA: Final = Path("/usr/share/zoneinfo")
_NO_ZONES: Final = ("localtime", "posixrules", "posix", "right")

_ZONE_FIELDS: Final = ("time_zone", "schedule_zone")


async def add_zone_rules[R: Request](context: NodeContext, command: R, _: Actor) -> R:
    """The preflight check of a command with time zones. The command itself refuses a zone that has got no rule."""
    return with_zone_rules(command)


def with_zone_rules[R: Request](request: R) -> R:
    """Return the request with the rule of each of its time zones."""
    zones = {name: look_up(text) for name in _ZONE_FIELDS if (text := getattr(request, name, ""))}
    return msgspec.structs.replace(request, **zones)


def look_up(text: str) -> str:
    """Return the name of a zone with its present rule on this host, or only the text if there is no such zone."""
    wanted, path = "_".join(text.split()) or text, ZONE_DATA
    if wanted.upper() == "UTC":
        return "UTC"
    try:
        for part in wanted.lower().split("/"):
            path = min(entry for entry in path.iterdir() if entry.name.lower() == part and part not in _NO_ZONES)
        content = path.read_bytes()
    except OSError, ValueError:
        return wanted
    if not content.startswith(b"TZif"):
        return wanted
    return f"{path.relative_to(ZONE_DATA)} {content.splitlines()[-1].decode(errors='replace')}"
