"""Creates a storage pool on a LUN.

First the nodes only read. Then they register with trial keys, rewrite a block on each path, and prove the fence. Only
then does a byte change: one node makes the volume group. The trial keys are cleared before the pool is stored, since no
fence would know them. Whatever fails in between is undone, after a crash by the reconciler.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.action import Command
from girginosvm.core.errors import Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.storage.shared import LunSettings
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool import commands, refusals
from girginosvm.features.storage.lun_pool.given_wwid import as_found, parse_wwid
from girginosvm.features.storage.lun_pool.reconciler import LunPoolReconciler, own_trials
from girginosvm.features.storage.lun_pool.records import find_work
from girginosvm.features.storage.lun_pool.release import release
from girginosvm.features.storage.lun_pool.responses import LunPoolPlan
from girginosvm.features.storage.lun_pool.trial import Looks, LunTrial
from girginosvm.features.storage.lun_pool.trial_keys import own_prefix, trial_key
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.commands import StoreSharedPool, require_new, require_no_rehearsal
from girginosvm.features.storage.shared_pool.records import FenceProof
from girginosvm.features.storage.shared_pool.trial import present_nodes, require_fence
from girginosvm.state.reader import Reader

# The command that stores the pool is proposed after the handler has returned. It gets so much time.
_STORE_WITHIN_MS: Final = 30_000
_RELEASE_WAIT_S: Final = 15.0
_UNDO_WAIT_S: Final = 15.0
_POLL_S: Final = 0.2


class _Findings(NamedTuple):
    """What the nodes have read of a LUN that can get a pool. ``is_foreign``: it has the pool of another cluster."""

    trial: LunTrial
    looks: Looks
    incarnation: str
    is_foreign: bool


async def add_lun_pool(context: NodeContext, request: AddPool) -> Command:
    """Return the command for a new pool whose LUN has passed its test. The LUN of another cluster is only read."""
    trial, looks, incarnation, is_foreign = await _read_lun(context, request)
    settings = LunSettings(wwid=trial.wwid, trust_abort=request.trust_abort, reports_aborts=looks.reports_aborts)
    if is_foreign:
        return StoreSharedPool(
            name=request.name, settings=settings, reserve_percent=request.reserve_percent, is_claimed=False
        )
    proof = await _run(context, trial, looks, incarnation)
    return commands.StoreLunPool(
        name=request.name, settings=settings, work=trial.work, reserve_percent=request.reserve_percent, proof=proof
    )


async def plan_lun_pool(context: NodeContext, request: AddPool) -> LunPoolPlan:
    """Return what ``add_lun_pool`` would do. Raises the same problems, as far as reading the LUN shows them."""
    trial, looks, _, is_foreign = await _read_lun(context, request)
    return LunPoolPlan(
        name=request.name,
        wwid=trial.wwid,
        model=looks.lun.model,
        size_bytes=looks.lun.size_bytes,
        nodes=sorted(trial.nodes.values()),
        erases=looks.lun.contents_detail if looks.lun.contents == "data" else "",
        needs_claim=is_foreign,
        reports_aborts=looks.reports_aborts,
    )


async def _read_lun(context: NodeContext, request: AddPool) -> _Findings:
    wwid = parse_wwid(request.lun)
    await context.read(lambda reader: encode_for_level(request, reader.level))
    await context.read(require_no_rehearsal)
    await context.read(partial(require_new, name=request.name, settings=LunSettings(wwid=wwid)))
    trial = LunTrial(context, request.name, wwid, await present_nodes(context), secrets.token_hex(16))
    if wwid != wwid.lower() or not wwid.startswith(("2", "3")):
        surveys = (await trial.ask_all("survey")).values()
        trial.wwid = wwid = as_found(wwid, (lun.wwid for each in surveys for lun in each.survey.luns))
        await context.read(partial(require_new, name=request.name, settings=LunSettings(wwid=wwid)))
    await _await_release(context, wwid, request.name)
    incarnation, looks = await context.read(lambda reader: reader.incarnation), await trial.look()
    return _Findings(trial, looks, incarnation, _examine(trial, looks, request, incarnation))


async def _await_release(context: NodeContext, wwid: str, name: str) -> None:
    """A script may create a pool right after it has deleted the last one on this LUN, or after a crash."""

    def is_being_released(reader: Reader) -> bool:
        if (work := find_work(reader, wwid)) is None:
            return False
        is_abandoned = work.node == context.node and work.id not in own_trials(context)
        return is_abandoned if work.state == "trial" else not commands.awaited_nodes(reader, work)

    for _ in range(round(_RELEASE_WAIT_S / _POLL_S)):
        if not await context.read(is_being_released):
            break
        await asyncio.sleep(_POLL_S)
    await context.read(partial(commands.require_idle, wwid=wwid, name=name))


def _examine(trial: LunTrial, looks: Looks, request: AddPool, incarnation: str) -> bool:
    """Raise why the LUN cannot get this pool. Returns whether it has the pool of another cluster."""
    luns = {trial.nodes[node]: lun for node, lun in looks.luns.items()}
    refusals.require_one_size(trial.wwid, {node: lun.size_bytes for node, lun in luns.items()})
    found, reservation, prefix = looks.first.marker, looks.first.reservation, own_prefix(incarnation)
    if looks.lun.contents != "pool":
        refusals.require_unreserved(trial.wwid, reservation, prefix)
    trial.require_fenceable(looks)
    refusals.require_free(trial.wwid, luns, wipe=request.wipe)
    is_foreign = bool(refusals.foreign_keys(reservation, prefix) or (found and not found.startswith(f"{incarnation} ")))
    if is_foreign and not request.take_over:
        raise marker.foreign_storage()
    return is_foreign


async def _run(context: NodeContext, trial: LunTrial, looks: Looks, incarnation: str) -> FenceProof:
    running, contents = own_trials(context), looks.lun.contents
    begin = commands.BeginLunTrial(
        wwid=trial.wwid, work=trial.work, node=context.node, name=trial.name, had_group=contents == "pool"
    )
    running[trial.work] = None
    try:
        await context.propose(begin)
        try:
            proof = await _test_and_create(context, trial, incarnation, wipe=contents == "data")
        except Problem:
            with contextlib.suppress(Problem, TimeoutError):  # the reconciler ends what is left
                async with asyncio.timeout(_UNDO_WAIT_S):
                    await release(context, trial.wwid, trial.work)
            raise
    finally:
        del running[trial.work]
        context.trigger(LunPoolReconciler.name)
    running[trial.work] = context.clock.monotonic_ms() + _STORE_WITHIN_MS
    return proof


async def _test_and_create(context: NodeContext, trial: LunTrial, incarnation: str, *, wipe: bool) -> FenceProof:
    """A single node fences an unregistered key. That proves no fence, but shows that the array has the commands."""
    first, *others = trial.nodes
    await trial.ask(first, "register")  # it makes the reservation
    trial.require_none((await trial.gather("register", others))[1])
    await trial.write_on_all_paths()
    if others:
        proof = require_fence(trial.name, await trial.prove(first, others[-1], trial_key(incarnation, others[-1])))
    else:
        proof = FenceProof()
        await trial.ask(first, "fence")
    await context.read(partial(require_new, name=trial.name, settings=LunSettings(wwid=trial.wwid)))
    await trial.ask(first, "create", wipe=wipe)
    await trial.ask(first, "clear")
    return proof
