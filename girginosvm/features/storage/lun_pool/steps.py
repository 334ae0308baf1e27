"""Does one step of the test or the release of a LUN on this host.

A step can arrive late. So one that changes a LUN without a pool first confirms through the log that it is still wanted.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from functools import partial
from typing import Final, Literal, NamedTuple

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden, HostError
from girginosvm.core.storage.lun import lun_pool_path
from girginosvm.core.storage.shared import LunSettings, SharedPoolSpec
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool import refusals
from girginosvm.features.storage.lun_pool.commands import interrupted
from girginosvm.features.storage.lun_pool.preconditions import host_lun_state
from girginosvm.features.storage.lun_pool.records import LunWork, find_work, key_of
from girginosvm.features.storage.lun_pool.requests import DoLunStep, LunStepAnswer
from girginosvm.features.storage.lun_pool.trial_keys import is_trial_key, own_prefix, trial_key
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.commands import require_no_rehearsal
from girginosvm.features.storage.shared_pool.records import SharedPool, shared_pool_at
from girginosvm.features.storage.shared_pool.trial_leftovers import trial_deadlines
from girginosvm.state.reader import Reader

Verb = Literal[
    "survey", "look", "write", "fence", "hold", "return", "measure", "register", "create", "clear", "leave", "release"
]
_HOLD_MS: Final = 120_000
_RETURN_WAIT_S: Final = 8.0
_POLL_S: Final = 0.2
_GATE_ABANDONED_AFTER_MS: Final = 3_600_000


class Step(msgspec.Struct, frozen=True, omit_defaults=True):
    """``work`` is the ID of the row in ``lun_work``, or empty in a pool. ``subject``: a node to fence, or a disk."""

    verb: Verb
    wwid: str = ""
    work: str = ""
    subject: str = ""
    wipe: bool = False


class _Rows(NamedTuple):
    incarnation: str
    work: LunWork | None
    pool: SharedPool | None


def _load(reader: Reader, wwid: str) -> _Rows:
    require_no_rehearsal(reader)
    return _Rows(reader.incarnation, find_work(reader, wwid), shared_pool_at(reader, lun_pool_path(wwid)))


async def answer_node(context: NodeContext, request: DoLunStep, actor: Actor) -> LunStepAnswer:
    """Do the step that another node asks for."""
    if actor.kind != "node":
        raise Forbidden(
            "peer-unknown", phrase("only members of the cluster may send this request, with their certificate")
        )
    return await do_step(context, msgspec.json.decode(request.step, type=Step))


async def do_step(context: NodeContext, step: Step) -> LunStepAnswer:
    """Do a step. Raises its problem."""
    if step.verb == "survey":
        return LunStepAnswer(survey=await context.host.luns.survey())
    if step.verb == "look":
        return await _look(context, step.wwid)
    if not step.work:
        return await _do_in_pool(context, step)
    async with host_lun_state(context).step_locks[step.wwid]:
        await context.host.luns.wait_for_commands(step.wwid)
        incarnation, work, pool = await read_after_own_entry(context, partial(_load, wwid=step.wwid))
        is_clean_up = step.verb in ("leave", "release")
        if pool or work is None or work.id != step.work or is_clean_up == (work.state == "trial"):
            raise interrupted(step.wwid)
        return await _do_without_pool(context, step, work, incarnation) or LunStepAnswer()


async def _look(context: NodeContext, wwid: str) -> LunStepAnswer:
    luns = context.host.luns
    await context.read(require_no_rehearsal)
    survey = await luns.survey()
    lun = refusals.lun_in(survey, wwid)
    abilities = await luns.abilities(wwid)
    return LunStepAnswer(
        survey=msgspec.structs.replace(survey, luns=()),
        lun=lun,
        abilities=abilities,
        reservation=await luns.read_reservation(wwid),
        marker=(await luns.read_notes(wwid)).get(marker.NOTE, "") if lun.contents == "pool" else "",
        has_open_volumes=any((await luns.active_volumes(wwid)).values()),
    )


async def _write(context: NodeContext, wwid: str, *, is_empty: bool) -> LunStepAnswer:
    paths = await context.host.luns.try_paths(wwid, is_empty=is_empty)
    return LunStepAnswer(paths=paths, reservation=await context.host.luns.read_reservation(wwid))


async def _fence(context: NodeContext, wwid: str, own_key: str, key: str, *, resets: bool) -> LunStepAnswer:
    luns, began_ms = context.host.luns, context.clock.monotonic_ms()
    if not await luns.preempt(wwid, own_key, key) or resets:
        await luns.reset(wwid)
    reservation = await luns.read_reservation(wwid)
    return LunStepAnswer(reservation=reservation, took_ms=context.clock.monotonic_ms() - began_ms)


async def _do_in_pool(context: NodeContext, step: Step) -> LunStepAnswer:
    """The victim of a test keeps its rows in the log. It is admitted again like any node whose key is missing."""
    luns, wwid, held = context.host.luns, step.wwid, host_lun_state(context).fenced_until_ms
    if step.verb == "return":
        held.pop(wwid, None)
    pool = (await context.read(partial(_load, wwid=wwid))).pool
    if pool is None or not pool.is_claimed or not isinstance(settings := pool.settings, LunSettings):
        raise interrupted(wwid)
    own_key, key = await context.read(lambda db: [key_of(db, pool.id, each) for each in (context.node, step.subject)])
    match step.verb:
        case "write":
            return await _write(context, wwid, is_empty=False)
        case "measure":
            found = await context.host.volumes.observe(pool.path, (step.subject,))
            return LunStepAnswer(size_bytes=found[0].size_bytes if found else None)
        case "hold" if not any((await luns.active_volumes(wwid)).values()):
            held[wwid] = context.clock.monotonic_ms() + _HOLD_MS
        case "fence" if own_key and key:
            return await _fence(context, wwid, own_key, key, resets=not settings.trust_abort)
        case "return":
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RETURN_WAIT_S):
                    while not await _is_admitted(context, wwid, own_key):  # noqa: ASYNC110  # no event tells that
                        await asyncio.sleep(_POLL_S)
        case _:
            raise interrupted(wwid)
    return LunStepAnswer()


async def _is_admitted(context: NodeContext, wwid: str, key: str) -> bool:
    luns = context.host.luns
    return key in (await luns.read_reservation(wwid)).keys and (await luns.gate(wwid)).state == "open"


async def _do_without_pool(context: NodeContext, step: Step, work: LunWork, incarnation: str) -> LunStepAnswer | None:
    luns, wwid, key = context.host.luns, step.wwid, trial_key(incarnation, context.node)
    if step.verb in ("register", "create", "clear"):
        refusals.require_unreserved(wwid, await luns.read_reservation(wwid), own_prefix(incarnation))
    match step.verb:
        case "register":
            await luns.register(wwid, key)
        case "write":
            return await _write(context, wwid, is_empty=True)
        case "fence":
            return await _fence(context, wwid, key, trial_key(incarnation, step.subject), resets=True)
        case "create":
            await _require_unmarked(context, wwid, incarnation)
            async with _open_gate(context, wwid):
                await luns.create_group(wwid, wipe=step.wipe)
            await luns.write_note(wwid, marker.NOTE, f"{incarnation} {work.id}")
        case "clear":
            await luns.clear(wwid, key)
        case "leave":
            if lun_pool_path(wwid) in await context.host.shared_pools.connected():
                context.trigger("shared_pool")
                raise HostError("pool-in-use", phrase("it has not disconnected from LUN {wwid} yet", wwid=wwid))
            await luns.remove_gate(wwid)
        case "release":
            await _release(context, work, incarnation)
        case _:
            raise interrupted(wwid)
    return None


async def _require_unmarked(context: NodeContext, wwid: str, incarnation: str) -> None:
    """Another cluster may have made a pool since the LUN was first looked at."""
    found = (await context.host.luns.read_notes(wwid)).get(marker.NOTE, "")
    if found and not found.startswith(f"{incarnation} "):
        raise marker.foreign_storage()


@contextlib.asynccontextmanager
async def _open_gate(context: NodeContext, wwid: str) -> AsyncIterator[None]:
    """The connection outlasts a crash of the agent, so the reconciler of shared pools then removes the gate."""
    pools, path = context.host.shared_pools, lun_pool_path(wwid)
    trial_deadlines(context)[path] = context.clock.monotonic_ms() + _GATE_ABANDONED_AFTER_MS
    try:
        await pools.connect(SharedPoolSpec(path=path, settings=LunSettings(wwid=wwid), node=context.node))
        await context.host.luns.close_gate(wwid)
        await context.host.luns.open_gate(wwid)
        yield
        await pools.disconnect(path)
    except HostError:
        with contextlib.suppress(HostError):
            await pools.disconnect(path)
        raise
    finally:
        del trial_deadlines(context)[path]
        context.trigger("shared_pool")


async def _release(context: NodeContext, work: LunWork, incarnation: str) -> None:
    """Take away what a failed trial or a deleted pool has left. What may belong to others stays."""
    luns, wwid, key = context.host.luns, work.wwid, trial_key(incarnation, context.node)
    lun = refusals.lun_in(await luns.survey(), wwid)
    if lun.contents == "unknown":
        raise HostError("pool-unavailable", lun.contents_detail)
    reservation = await luns.read_reservation(wwid)
    found = (await luns.read_notes(wwid)).get(marker.NOTE, "") if lun.contents == "pool" else ""
    is_ours, others = found.startswith(f"{incarnation} "), refusals.foreign_keys(reservation, own_prefix(incarnation))
    has_own_key = any(each not in others for each in reservation.keys)
    if work.state == "release":  # without the marker, a trial key shows that an earlier attempt has begun
        may_clear, may_remove = is_ours or (has_own_key and not found), is_ours or not found
    else:  # two clusters that test one LUN at the same time both fail
        may_clear = all(map(is_trial_key, others))
        may_remove = not (work.had_group or others) and (is_ours or not found)
    removes = may_remove and lun.contents == "pool"
    if not may_clear or not (has_own_key or is_ours or removes):
        return
    await luns.register(wwid, key)
    if removes and await _remove_group(context, wwid):
        is_ours = False
    if is_ours:
        await luns.write_note(wwid, marker.NOTE, None)
    await luns.clear(wwid, key)


async def _remove_group(context: NodeContext, wwid: str) -> bool:
    """Returns False if the group still has volumes. Nothing deletes these, as on Ceph and NFS."""
    try:
        async with _open_gate(context, wwid):
            await context.host.luns.remove_group(wwid)
    except HostError as error:
        if error.code != "disk-not-empty":
            raise
        return False
    return True
