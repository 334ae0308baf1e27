"""Answers the requests of users about shared pools: first the trial, then the command.

A LUN has a trial of its own, which is imported with the first request about one.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, HostError, InUse, NotFound, SafetyCheckFailed, Unavailable
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.storage.shared import CephSettings, LunSettings
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.shared_pool import commands, given_settings, marker, requests, service, trial_steps
from girginosvm.features.storage.shared_pool.known_disks import creator_of
from girginosvm.features.storage.shared_pool.records import (
    FenceProof,
    FoundClient,
    Settings,
    SharedPool,
    find_shared_pool,
    shared_pool_at,
)
from girginosvm.features.storage.shared_pool.responses import CheckedPool, FormerUser
from girginosvm.features.storage.shared_pool.survey import unknown_among
from girginosvm.features.storage.shared_pool.trial import Trial, absent_names, open_trial, require_fence
from girginosvm.state.reader import Reader

_MAX_NAMED_CLIENTS: Final = 5
_LOCKS_PER_STEP: Final = 25  # a step has to fit into the line of a request


def _given_settings(request: AddPool) -> tuple[Settings, str]:
    if request.nfs:
        return given_settings.parse_export(request.nfs), ""
    monitors, pool = given_settings.parse_monitors(request.ceph_monitors), given_settings.parse_pool(request.ceph_pool)
    user, key = given_settings.parse_credentials(request.ceph_user, request.key)
    return CephSettings(monitors=monitors, pool=pool, user=user), key


async def add_shared_pool(context: NodeContext, request: AddPool) -> Command:
    """Return the command for a new pool that has passed its trial. That of another cluster is tried by its claim."""
    if request.lun:
        from girginosvm.features.storage.lun_pool.creation import add_lun_pool

        return await add_lun_pool(context, request)
    settings, key = _given_settings(request)
    await context.read(lambda reader: encode_for_level(request, reader.level))
    await context.read(partial(commands.require_new, name=request.name, settings=settings))
    async with open_trial(context, request.name, settings, key) as trial:
        for node, answer in trial.answers.items():
            if answer.space_problem:  # no disk could be placed in it
                trial.failures[node] = HostError("pool-unsuitable", answer.space_problem)
        found = trial.require_all()
        if isinstance(settings, CephSettings) and found.state:
            settings = msgspec.structs.replace(settings, fsid=found.state.identity)
        await context.read(partial(commands.require_new, name=request.name, settings=settings))
        is_foreign = await context.read(partial(_is_foreign, found=found.marker))
        if is_foreign and not request.take_over:
            raise marker.foreign_storage()
        proof = FenceProof() if is_foreign else require_fence(request.name, await trial.prove())
    return commands.StoreSharedPool(
        name=request.name,
        settings=settings,
        key=key,
        reserve_percent=request.reserve_percent,
        is_claimed=not is_foreign,
        proof=proof,
    )


def _is_foreign(reader: Reader, found: str, own: str = "") -> bool:
    """Return whether a marker is that of another cluster. Raises Conflict if it names another of our pools."""
    pool = found.rpartition(" ")[2]
    if pool != own and (other := find_shared_pool(reader, pool)):
        raise commands.same_storage(other.name)
    return found not in ("", marker.marker_of(reader, pool))


async def _get_pool(context: NodeContext, pool: str) -> SharedPool:
    return await context.read(partial(service.get_shared_pool, pool=pool))


async def _check_markers(context: NodeContext, trial: Trial, pool: SharedPool) -> None:
    """Count the nodes as failed that have come to another storage than that of a claimed pool."""
    expected = await context.read(partial(marker.marker_of, pool=pool.id))
    for node in list(trial.answers) if pool.is_claimed and pool.is_marked else ():
        try:
            marker.require_marker(trial.answers[node].marker, expected, pool.name)
        except HostError as error:
            trial.failures[node] = error
            del trial.answers[node]


async def _prove_again(trial: Trial) -> FenceProof:
    """Missing rights count against the fence. A storage that is away does not: the last proof stays."""
    try:
        if not trial.answers:
            trial.require_all()
        return await trial.prove()
    except HostError as error:
        if error.code != "pool-access-denied":
            raise
        return FenceProof(result="failed", problem=error.detail[:1000])


async def check_pool(context: NodeContext, request: requests.CheckPool, actor: Actor) -> CheckedPool:
    """Try a pool, and store the result of its fence, also if some nodes fail."""
    pool = await _get_pool(context, request.pool)
    if isinstance(lun := pool.settings, LunSettings):
        from girginosvm.features.storage.lun_pool import pool_requests

        return await pool_requests.check_pool(context, pool, lun, request)
    async with open_trial(context, pool.name, pool.settings, context.decrypt(pool.key)) as trial:
        await _check_markers(context, trial, pool)
        proof = await _prove_again(trial) if pool.is_claimed else FenceProof()
    if proof.result != "untried":
        await propose_as_user(commands.StoreFenceProof(pool=pool.id, revision=pool.revision, proof=proof))
    state = trial.require_all().state
    require_fence(pool.name, proof)
    absent = await context.read(absent_names)
    checked = CheckedPool(
        name=pool.name,
        nodes=list(trial.nodes.values()),
        not_tried=absent,
        health=state.health if state else "unknown",
        fence=proof.result,
        fence_ms=proof.took_ms,
    )
    if not isinstance(pool.settings, CephSettings):
        return checked
    silent = (trial.nodes[node] for node, answer in trial.answers.items() if answer.guest_users is None)
    former = await context.read(partial(_former_users, trial=trial, present=pool.settings.user))
    return msgspec.structs.replace(
        checked, former_ceph_users=former, guests_unknown_on=tuple(sorted((*absent, *silent)))
    )


def _former_users(reader: Reader, trial: Trial, present: str) -> tuple[FormerUser, ...]:
    """Return the guests of the nodes that have another user. One that the cluster does not know is named by its ID."""
    found = (
        (reader.value("SELECT name FROM vm WHERE id = ?", (vm,)) or vm, trial.nodes[node], user)
        for node, answer in trial.answers.items()
        for vm, users in (answer.guest_users or {}).items()
        for user in users
        if user != present
    )
    return tuple(FormerUser(vm=vm, node=node, ceph_user=user) for vm, node, user in sorted(found))


def _changed_settings(pool: SharedPool, key: str, request: requests.SetPool) -> tuple[CephSettings, str]:
    old = pool.settings
    if not isinstance(old, CephSettings):
        raise Conflict("pool-not-shared", phrase("storage pool {name} is not on Ceph", name=pool.name))
    if not (request.ceph_monitors or request.ceph_user or request.key):
        raise given_settings.invalid("key", phrase("name new monitors, another user or a new key"))
    monitors = given_settings.parse_monitors(request.ceph_monitors) if request.ceph_monitors else old.monitors
    user, key = given_settings.parse_credentials(request.ceph_user or old.user, request.key or key)
    return msgspec.structs.replace(old, monitors=monitors, user=user), key


async def set_pool(context: NodeContext, request: requests.SetPool, actor: Actor) -> dict[str, str]:
    """Store settings with which every node comes to the same storage as before, and can fence."""
    pool = await _get_pool(context, request.pool)
    if isinstance(lun := pool.settings, LunSettings):
        from girginosvm.features.storage.lun_pool import pool_requests

        return await pool_requests.set_pool(pool, lun, request)
    if request.trust_abort is not None:
        raise given_settings.invalid("trust_abort", phrase("storage pool {name} is not on a LUN", name=pool.name))
    settings, key = _changed_settings(pool, context.decrypt(pool.key), request)
    async with open_trial(context, pool.name, settings, key) as trial:
        await _check_markers(context, trial, pool)
        trial.require_all()
        proof = require_fence(pool.name, await trial.prove()) if pool.is_claimed else FenceProof()
    command = commands.StorePoolSettings(pool=pool.id, revision=pool.revision, settings=settings, key=key, proof=proof)
    return dict(await propose_as_user(command))


async def _ask_clients(trial: Trial, pool: SharedPool, name: str = "") -> requests.PoolTrialAnswer:
    """Ask one node that has connected. The paths of its answer are those of the pool."""
    if not trial.answers:
        trial.require_all()
    answer = await trial.ask(min(trial.answers), "clients", name)
    clients = (
        msgspec.structs.replace(each, path=f"{pool.path}/{each.path.rpartition('/')[2]}") for each in answer.clients
    )
    return msgspec.structs.replace(answer, clients=tuple(clients))


async def _shut_out(trial: Trial, unknown: Sequence[FoundClient]) -> None:
    """Raise InUse if one of these clients is connected. Otherwise fence them all, and break their locks."""
    if clients := [each for each in unknown if each.is_connected]:
        names = [f"{each.path} ({each.address})" if each.address else each.path for each in clients]
        shown = names if len(names) <= _MAX_NAMED_CLIENTS else [*names[:_MAX_NAMED_CLIENTS], "..."]
        raise InUse(
            "pool-has-clients",
            phrase("clients that this cluster does not know have these disks open: {disks}", disks=", ".join(shown)),
            hint=phrase("let their hosts join the cluster, or end those guests; then wait two minutes and try again"),
        )
    for start in range(0, len(unknown), _LOCKS_PER_STEP):
        owners = {each.path.rpartition("/")[2]: each.address for each in unknown[start : start + _LOCKS_PER_STEP]}
        await trial.ask(min(trial.answers), "unlock", msgspec.json.encode(owners).decode())


async def _require_current(context: NodeContext) -> None:
    """With an old database, this node would take a client of the cluster for an unknown one."""
    if not await context.has_leader() or await context.check_ownership(False):
        raise Unavailable("node-unreachable", phrase("node {name} lacks the latest changes", name=context.node_name))


async def claim_pool(context: NodeContext, request: requests.ClaimPool, actor: Actor) -> dict[str, str]:
    """Claim a pool that has no unknown client. Its fence is tried only if this cluster has never done that."""
    pool = await _get_pool(context, request.pool)
    if isinstance(lun := pool.settings, LunSettings):
        from girginosvm.features.storage.lun_pool import pool_requests

        return await pool_requests.claim_pool(context, pool, lun)
    async with open_trial(context, pool.name, pool.settings, context.decrypt(pool.key)) as trial:
        await context.read(partial(_is_foreign, found=trial.require_all().marker, own=pool.id))
        clients = (await _ask_clients(trial, pool)).clients
        await _require_current(context)
        await _shut_out(trial, await context.read(partial(unknown_among, pool=pool, clients=clients)))
        proof = require_fence(pool.name, await trial.prove()) if pool.fence == "untried" else FenceProof()
    return dict(await propose_as_user(commands.StorePoolClaim(pool=pool.id, revision=pool.revision, proof=proof)))


async def retain_orphan(context: NodeContext, request: requests.RetainOrphan, actor: Actor) -> dict[str, str]:
    """Retain a disk of ours that no client has open."""
    path = request.path.strip()
    missing = NotFound(
        "disk-missing",
        phrase("{path} is not a disk of girginosvm in a shared storage pool", path=path),
        hint="girginosvm storage pool show POOL",
    )
    pool = await context.read(partial(shared_pool_at, path=path))
    if pool is None or not creator_of(path):
        raise missing
    if not pool.is_claimed:
        raise SafetyCheckFailed("pool-unclaimed", service.unclaimed_reason(pool.name))
    if (size_bytes := await _free_orphan(context, pool, path)) is None:
        raise missing
    command = commands.StoreOrphan(pool=pool.id, revision=pool.revision, path=path, size_bytes=size_bytes)
    return dict(await propose_as_user(command))


async def _free_orphan(context: NodeContext, pool: SharedPool, path: str) -> int | None:
    """Return the size of a disk when no client can write to it any more, or None if it does not exist."""
    if isinstance(lun := pool.settings, LunSettings):
        from girginosvm.features.storage.lun_pool import pool_requests

        return await pool_requests.size_of_orphan(context, pool, lun, path)
    async with open_trial(context, pool.name, pool.settings, context.decrypt(pool.key)) as trial:
        await _check_markers(context, trial, pool)
        found = await _ask_clients(trial, pool, path.rpartition("/")[2])
        if found.size_bytes is not None:
            await _require_current(context)
            await context.read(partial(commands.require_orphan, pool=pool.id, path=path))
            await _shut_out(trial, found.clients)
    return found.size_bytes


HANDLERS: Final[dict[type, object]] = {
    requests.CheckPool: check_pool,
    requests.SetPool: set_pool,
    requests.ClaimPool: claim_pool,
    requests.RetainOrphan: retain_orphan,
    requests.TryPool: trial_steps.answer_node,
}
