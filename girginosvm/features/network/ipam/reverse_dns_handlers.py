"""Converts a name to its form in DNS before it enters the log, since the tables of Unicode differ between releases."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName, invalid
from girginosvm.features.network.ipam.reverse_dns_service import normalize_name
from girginosvm.features.shared.context import NodeContext


async def check_name(context: NodeContext, command: SetReverseName, actor: Actor) -> SetReverseName:
    """Raise Invalid unless the name is a host name, or empty."""
    try:
        return msgspec.structs.replace(command, name=command.name.strip() and normalize_name(command.name))
    except ValueError as error:
        raise invalid("/name", phrase("{reason}", reason=error)) from error


HANDLERS: Final[dict[type, object]] = {SetReverseName: check_name}
