"""Answers the request for the VMs of a second site."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.features.backup.second_site.queries import ListSiteVms, SiteVms
from girginosvm.features.shared.context import NodeContext


async def list_vms(context: NodeContext, request: ListSiteVms, actor: Actor) -> SiteVms:
    """See ``ListSiteVms``."""
    return await context.read(lambda reader: request.answer(reader, context.log_clock.now_ms(reader.log_time_ms)))


HANDLERS: Final[dict[type, Any]] = {ListSiteVms: list_vms}
