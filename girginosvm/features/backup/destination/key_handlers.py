"""Shows, confirms, adds and rotates recovery keys."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.backup.recovery_keys import key_id, parse_key
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.features.backup.destination import records, requests, service
from girginosvm.features.backup.destination.key_commands import (
    RecordKeyConfirmation,
    RecordKeyDisplay,
    StoreRecoveryKey,
)
from girginosvm.features.backup.destination.responses import ShownRecoveryKey
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user


async def show_key(context: NodeContext, request: requests.ShowRecoveryKey, actor: Actor) -> ShownRecoveryKey:
    """Return a key after its display was recorded. Without an ID, it is the one that the user has to save next.

    Root on the node also gets it without a quorum, when it is needed most; root could read it from the files anyway.
    """
    waiting = None if request.id else await context.read(records.waiting_key)
    wanted = waiting.id if waiting else request.id
    key = await (service.load_key(context, wanted) if wanted else service.ensure_key(context))
    try:
        await propose_as_user(RecordKeyDisplay(id=key.id))
    except NoQuorum, OutcomeUnknown, Unavailable:
        if actor.kind != "local":
            raise
        context.log.warning("recovery-key.shown", key=key.id, actor=actor.name)
    row = await context.read(lambda reader: records.get_key(reader, key.id))
    return ShownRecoveryKey(id=key.id, key=key.text, confirmed=bool(row.confirmed_at_ms))


async def confirm_key(context: NodeContext, request: requests.ConfirmRecoveryKey, actor: Actor) -> Any:
    """Only the ID of the typed key enters the log."""
    return await propose_as_user(RecordKeyConfirmation(id=key_id(parse_key(request.recovery_key))))


async def add_key(context: NodeContext, request: requests.AddRecoveryKey, actor: Actor) -> Any:
    """The key counts as confirmed, since the administrator has it."""
    text = parse_key(request.recovery_key)
    return await propose_as_user(StoreRecoveryKey(id=key_id(text), text=text, origin="added", confirmed=True))


async def rotate_key(context: NodeContext, request: requests.RotateRecoveryKey, actor: Actor) -> Any:
    """The new key is not in the answer, so that each display is recorded."""
    return await propose_as_user(service.new_key("rotated"))


HANDLERS: Final[dict[type, object]] = {
    requests.ShowRecoveryKey: show_key,
    requests.ConfirmRecoveryKey: confirm_key,
    requests.AddRecoveryKey: add_key,
    requests.RotateRecoveryKey: rotate_key,
}
