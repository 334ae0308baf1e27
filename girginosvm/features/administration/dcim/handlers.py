"""What the agent does before a change of the layout enters the log."""

from __future__ import annotations

from typing import Any, Final, get_args

from girginosvm.core.access import Actor
from girginosvm.features.administration.dcim.device_commands import AddDevice, ChangeDevice, RemoveDevice
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.rack_commands import ChangeRack
from girginosvm.features.administration.dcim.site_commands import ChangeSite
from girginosvm.features.administration.dcim.votes import refuse_moving_votes
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

_MovesNodes = ChangeSite | ChangeRack | AddDevice | ChangeDevice | RemoveDevice


async def _check_votes(context: NodeContext, command: _MovesNodes, _: Actor) -> _MovesNodes:
    """Refuse a change that moves votes without consent. This is not part of ``apply``, whose outcome must never change,
    while a later release may choose the voters differently."""

    def check(reader: Reader) -> None:
        layout = Layout(reader)
        command.change(layout)
        refuse_moving_votes(layout)

    if not command.move_votes:
        await context.read(check)
    return command


HANDLERS: Final[dict[type, Any]] = dict.fromkeys(get_args(_MovesNodes), _check_votes)
