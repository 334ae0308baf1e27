"""The preflight check of a new storage pool, which looks at this host."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, Final

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.storage.pool_disks.handlers import add_pool_on_disks
from girginosvm.features.storage.shared_pool.handlers import add_shared_pool
from girginosvm.hypervisor.storage import pool_directory


async def add_pool(context: NodeContext, command: AddPool, actor: Actor) -> Command:
    """Check that a pool's directory can be used on this node. The other nodes check their own directory later.

    A volume group is not checked, since it can be on other nodes only. Neither is a joining node: its pools already
    have disks.
    """
    if command.disks:
        return await add_pool_on_disks(context, command, actor)
    if command.is_shared:
        return await add_shared_pool(context, command)
    if is_shared_path(f"/dev/{command.volume_group}"):
        detail = phrase("the volume group {name} is that of a pool on a LUN; use --lun", name=command.volume_group)
        raise Invalid("pool-location", detail, errors=(field_error("/volume_group", detail),))
    if actor.kind == "node" or command.volume_group:
        return command
    command.check_path()
    if not (context.settings.fake_host or context.settings.witness):
        path = Path(context.host_path(command.path))
        if reason := await asyncio.to_thread(pool_directory.unsuitable_reason, path, Path(context.settings.root)):
            raise Conflict("pool-unsuitable", reason, errors=(field_error("/path", reason),))
    return command


HANDLERS: Final[dict[Any, Any]] = {AddPool: add_pool}
