"""Makes a LUN usable again after a failed test, or after the deletion of its pool."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool.commands import EndLunWork, awaited_nodes
from girginosvm.features.storage.lun_pool.records import LunWork, find_work
from girginosvm.features.storage.lun_pool.trial import LunTrial
from girginosvm.features.storage.shared_pool.records import shared_pool_at
from girginosvm.features.storage.shared_pool.trial import present_nodes

# After this time, a LUN that no node reaches counts as detached for good.
_GIVE_UP_AFTER_MS: Final = 3_600_000


async def release(context: NodeContext, wwid: str, work_id: str) -> None:
    """Give up the trial with this ID if it still runs, and undo its work. Raises HostError if something is left."""
    work = await context.read(partial(find_work, wwid=wwid))
    if work and work.state == "trial":
        await context.propose(EndLunWork(wwid=wwid, work=work_id))
        work = await context.read(partial(find_work, wwid=wwid))
    if work is None or work.id != work_id or work.state == "trial":
        return
    if not await context.read(partial(shared_pool_at, path=lun_pool_path(wwid))):  # a node that joins can bring one
        nodes = await present_nodes(context)
        if await context.read(partial(awaited_nodes, work=work)):
            return
        try:
            await _undo(context, LunTrial(context, work.name, wwid, nodes, work.id), work)
        except Problem as problem:
            raise HostError(problem.code, problem.cause) from problem
    await context.propose(EndLunWork(wwid=wwid, work=work_id, is_released=True))


async def _undo(context: NodeContext, trial: LunTrial, work: LunWork) -> None:
    """A node that has not left may still register. The reservation of a deleted pool stays until all have left."""
    left, not_left = await trial.gather("leave")
    if work.state == "release":
        trial.require_none(not_left)
    failures: dict[str, Problem] = {}
    for node in left:
        released, failure = await trial.gather("release", (node,))
        if released:
            trial.require_none(not_left)
            return
        failures |= failure
    is_old = await context.read(lambda reader: reader.log_time_ms) > work.since_ms + _GIVE_UP_AFTER_MS
    if not is_old or not_left:
        trial.require_none(not_left | failures)
    context.log.warning("pool.lun-not-released", wwid=work.wwid, detail=next(iter(failures.values())).detail)
