"""The handlers of the requests about LUNs. Their modules are imported with the first request."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Actor
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool.requests import DoLunStep, ListLuns, LunStepAnswer, PreviewLunPool
from girginosvm.features.storage.lun_pool.responses import LunPoolPlan, Luns
from girginosvm.features.storage.pool.commands import AddPool


async def list_luns(context: NodeContext, request: ListLuns, actor: Actor) -> Luns:
    """See ``ListLuns``."""
    from girginosvm.features.storage.lun_pool import listing

    return await listing.list_luns(context)


async def preview_pool(context: NodeContext, request: PreviewLunPool, actor: Actor) -> LunPoolPlan:
    """See ``PreviewLunPool``."""
    from girginosvm.features.storage.lun_pool import creation

    pool = AddPool(name=request.name, lun=request.lun, wipe=request.wipe, take_over=request.take_over)
    return await creation.plan_lun_pool(context, pool)


async def do_step(context: NodeContext, request: DoLunStep, actor: Actor) -> LunStepAnswer:
    """See ``DoLunStep``."""
    from girginosvm.features.storage.lun_pool import steps

    return await steps.answer_node(context, request, actor)


HANDLERS: Final[dict[type, object]] = {ListLuns: list_luns, PreviewLunPool: preview_pool, DoLunStep: do_step}
