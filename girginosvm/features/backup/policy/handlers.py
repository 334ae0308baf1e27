"""Looks up the time zones of a policy and previews its change, on the node that gets the request."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.features.backup.policy.commands import SetBackupPolicy
from girginosvm.features.backup.policy.preview import BackupPolicyPreview, PreviewBackupPolicy, preview_change
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.zone_data import add_zone_rules, with_zone_rules


async def preview(context: NodeContext, request: PreviewBackupPolicy, _: Actor) -> BackupPolicyPreview:
    """See ``PreviewBackupPolicy``."""
    request = with_zone_rules(request)
    # The time of the log stands still in a quiet cluster.
    now_ms = await context.read(lambda reader: context.log_clock.now_ms(reader.log_time_ms))
    return await preview_change(context.read, request, now_ms)


HANDLERS: Final[dict[type, Any]] = {SetBackupPolicy: add_zone_rules, PreviewBackupPolicy: preview}
