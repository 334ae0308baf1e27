"""Checks that a script is announced by root on this node."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.event.script_commands import AnnounceScriptRun, RecordScriptRun
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user


async def _announce(context: NodeContext, request: AnnounceScriptRun, actor: Actor) -> dict[str, str]:
    if actor.kind != "local":
        raise Forbidden("local-only", phrase("only root on the node itself can run a script"))
    await propose_as_user(RecordScriptRun(name=request.name, node_name=context.node_name, exit_code=request.exit_code))
    return {"name": request.name}


HANDLERS: Final[dict[type, object]] = {AnnounceScriptRun: _announce}
