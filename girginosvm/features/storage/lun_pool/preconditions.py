"""What has to hold on this host before it is admitted to the LUN of a pool. A node may join long after the test."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.lun import wwid_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.storage.lun_pool import refusals
from girginosvm.features.storage.lun_pool.commands import RecordInitiators, owner_of_initiator
from girginosvm.features.storage.lun_pool.records import initiators_of
from girginosvm.features.storage.pool.records import Pool

_REFUSAL_LASTS_MS: Final = 10_000


class HostLunState:
    """What this agent remembers about LUNs."""

    def __init__(self) -> None:
        self.step_locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by WWID, for LUNs without a pool
        self.fenced_until_ms: dict[str, int] = {}  # by WWID: this node stays fenced for a test
        self.examinations: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)  # by the ID of the pool
        self.suitable: set[str] = set()  # the IDs of pools
        self.refusals: dict[str, tuple[int, HostError]] = {}  # by the ID of the pool, with the time of their end


@once_per_agent
def host_lun_state(context: NodeContext) -> HostLunState:
    """Return what this agent remembers about LUNs."""
    return HostLunState()


async def require_admissible(context: NodeContext, pool: Pool) -> None:
    """Raise HostError while this node must not register at the LUN of a pool. It is cheap after its first success."""
    await require_suitable(context, pool)
    state, wwid = host_lun_state(context), wwid_of(pool.path)
    if state.step_locks[wwid].locked() or context.clock.monotonic_ms() < state.fenced_until_ms.get(wwid, 0):
        raise HostError("pool-unavailable", phrase("this node takes part in a test of LUN {wwid}", wwid=wwid))


async def require_suitable(context: NodeContext, pool: Pool) -> None:
    """Raise HostError if this host lacks the LUN or the programs, or if the array could not fence it."""
    state = host_lun_state(context)
    if pool.id in state.suitable:
        return
    async with state.examinations[pool.id]:
        until_ms, refusal = state.refusals.get(pool.id, (0, None))
        if refusal and context.clock.monotonic_ms() < until_ms:
            raise HostError(refusal.code, refusal.cause)
        if pool.id not in state.suitable:
            await examine(context, pool)


async def examine(context: NodeContext, pool: Pool) -> None:
    """Look at this host now. Raises HostError; one that only says that the LUN is away leaves the last result."""
    state, luns, wwid = host_lun_state(context), context.host.luns, wwid_of(pool.path)
    try:
        survey = await luns.survey()
        refusals.lun_in(survey, wwid)
        refusals.require_no_multipath_key(wwid, await luns.abilities(wwid))
        await _record_initiators(context, pool, refusals.initiator_names(survey))
    except HostError as error:
        if error.code == "pool-unsuitable":
            state.suitable.discard(pool.id)
            state.refusals[pool.id] = (context.clock.monotonic_ms() + _REFUSAL_LASTS_MS, error)
        raise
    state.suitable.add(pool.id)


async def _record_initiators(context: NodeContext, pool: Pool, names: tuple[str, ...]) -> None:
    load_own = partial(initiators_of, pool=pool.id, node=context.node)
    load_owner = partial(owner_of_initiator, pool=pool.id, names=names)
    recorded = await context.read(load_own)
    if recorded != names and (recorded or not await context.read(load_owner)):
        await context.propose(RecordInitiators(pool=pool.id, node=context.node, names=names))
        recorded = await context.read(load_own)
    if recorded == names:
        return
    if (owner := await context.read(load_owner)) is None:
        raise HostError("pool-unavailable", phrase("node {name} lacks the latest changes", name=context.node_name))
    other = await context.read(lambda reader: node_name(reader, owner[1]))
    raise refusals.same_initiator(owner[0], (other, context.node_name))
