"""Looks up the time zone of a policy and previews its change, on the node that gets the request."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.features.backup.policy.commands import SetBackupPolicy
from girginosvm.features.backup.policy.preview import BackupPolicyPreview, PreviewBackupPolicy, preview_change
from girginosvm.features.shared.context import NodeContext

ZONE_DATA: Final = Path("/usr/share/zoneinfo")
_NO_ZONES: Final = ("localtime", "posixrules", "posix", "right")


async def add_zone_rule(context: NodeContext, command: SetBackupPolicy, _: Actor) -> SetBackupPolicy:
    """Return the command with the rule of its time zone. The command itself refuses a zone that has got none."""
    return msgspec.structs.replace(command, time_zone=look_up(command.time_zone)) if command.time_zone else command


async def preview(context: NodeContext, request: PreviewBackupPolicy, _: Actor) -> BackupPolicyPreview:
    """See ``PreviewBackupPolicy``."""
    if request.time_zone:
        request = msgspec.structs.replace(request, time_zone=look_up(request.time_zone))
    # The time of the log stands still in a quiet cluster.
    now_ms = await context.read(lambda reader: context.log_clock.now_ms(reader.log_time_ms))
    return await preview_change(context.read, request, now_ms)


def look_up(text: str) -> str:
    """Return the name of a zone with its present rule on this host, or only the text if there is no such zone."""
    wanted, path = "_".join(text.split()) or text, ZONE_DATA
    if wanted.upper() == "UTC":
        return "UTC"
    try:
        for part in wanted.lower().split("/"):
            path = min(entry for entry in path.iterdir() if entry.name.lower() == part and part not in _NO_ZONES)
        content = path.read_bytes()
    except (OSError, ValueError):
        return wanted
    if not content.startswith(b"TZif"):
        return wanted
    return f"{path.relative_to(ZONE_DATA)} {content.splitlines()[-1].decode(errors='replace')}"


HANDLERS: Final[dict[type, Any]] = {SetBackupPolicy: add_zone_rule, PreviewBackupPolicy: preview}
