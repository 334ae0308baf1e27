"""The preflight check of the commands that are about this node unless they name another one."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.features.cluster.membership.commands import DrainMember, SetLeaderPreference, UndrainMember
from girginosvm.features.shared.context import NodeContext


async def default_to_this_node(context: NodeContext, command: Any, _: Actor) -> Command:
    """Fill in this node if the field ``node`` of a command is empty."""
    checked: Command = command if command.node else msgspec.structs.replace(command, node=context.node)
    return checked


HANDLERS: Final[dict[Any, Any]] = dict.fromkeys((DrainMember, UndrainMember, SetLeaderPreference), default_to_this_node)
