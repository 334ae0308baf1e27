"""Answers the requests about the disks of hosts: first the nodes are asked, then a command is proposed."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict, NotFound, Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.host.pool_types import accept_command
from girginosvm.core.storage.pool_disks import DiskSurvey, HostDisk, group_of
from girginosvm.core.storage.pool_keys import key_id, new_key, unlock_command
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import get_node, node_names, stale_nodes
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.storage.pool_disks import choice, records, requests
from girginosvm.features.storage.pool_disks.commands import StoreDiskRelease, StorePoolDisks
from girginosvm.features.storage.pool_disks.responses import NodeDisk, NodeDisks, PlannedPoolDisk, PoolDiskPlan
from girginosvm.features.storage.pool_encryption import records as encrypted
from girginosvm.state.reader import Reader

Chosen = dict[str, list[HostDisk]]  # by the ID of their node
_TIMEOUT_S: Final = 25.0
_STALE_TIMEOUT_S: Final = 5.0


async def disks_of_vms(context: NodeContext) -> dict[str, str]:
    """Return the name of each domain of this host, also of stopped and unmanaged ones, by the paths of its disks."""
    domains = await context.host.domains.observe()
    return {disk.path: domain.name for domain in domains for disk in domain.disks if disk.path}


async def survey_disks(context: NodeContext, request: requests.SurveyDisks, actor: Actor) -> DiskSurvey:
    """See ``SurveyDisks``."""
    return await context.host.pool_disks.survey(await disks_of_vms(context))


async def _ask_nodes(context: NodeContext, nodes: Iterable[str], actor: Actor) -> dict[str, DiskSurvey | Problem]:
    stale, request = await context.read(stale_nodes), requests.SurveyDisks()

    async def ask(node: str) -> tuple[str, DiskSurvey | Problem]:
        try:
            if node == context.node:
                return node, await survey_disks(context, request, actor)
            timeout_s = _STALE_TIMEOUT_S if node in stale else _TIMEOUT_S
            return node, await ask_node(context, node, request, actor, DiskSurvey, timeout_s=timeout_s)
        except Problem as problem:
            return node, problem

    return dict(await asyncio.gather(*map(ask, nodes)))


async def list_disks(context: NodeContext, request: requests.ListNodeDisks, actor: Actor) -> NodeDisks:
    """See ``ListNodeDisks``."""
    names, rows = await context.read(node_names), []
    if request.node:  # a node that is joining has no name yet
        await context.read(partial(get_node, node=request.node))
    for node, answer in (await _ask_nodes(context, [request.node] if request.node else names, actor)).items():
        if isinstance(answer, DiskSurvey):
            rows += [await context.read(partial(_to_row, node=names[node], disk=disk)) for disk in answer.disks]
        elif request.node:
            raise answer
        else:
            reason = phrase("{text}", text=answer)
            rows.append(NodeDisk(node=names[node], state="unknown", reason=reason.text, reason_said=reason))
    return NodeDisks(sorted(rows, key=lambda row: (row.node, row.name)))


def _to_row(reader: Reader, node: str, disk: HostDisk) -> NodeDisk:
    is_leftover = disk.pool and not records.user_of_group(reader, disk.pool)
    removed = phrase("its pool was removed; to empty it: girginosvm storage pool release {name}", name=disk.pool)
    reason = removed if is_leftover else disk.reason
    return NodeDisk(
        node=node,
        name=disk.name,
        id=disk.id,
        state="leftover" if is_leftover else "pool" if disk.pool else "unusable" if reason else "empty",
        size_bytes=disk.size_bytes,
        model=disk.model,
        serial=disk.serial,
        pool=disk.pool,
        reason=reason.text if reason else "",
        reason_said=reason,
    )


def _check_pool(reader: Reader, name: str, pool: str, nodes: Iterable[str], *, encrypt: bool) -> tuple[str, bool]:
    """Raise a problem unless the existing ``pool``, or else a new one ``name``, can get disks.

    Returns its name, and whether they are encrypted.
    """
    encode_for_level(StorePoolDisks(name=name, disks={}), reader.level)
    if not pool:
        encode_for_level(AddPool(name=name, encrypt=encrypt), reader.level)
        records.require_new(reader, name)
        return name, encrypt
    row = get_pool(reader, pool)
    records.require_extensible(reader, row)
    sql = "SELECT 1 FROM pool_found WHERE pool = ? AND node = ? AND problem_code = ?"
    if locked := [node_names(reader)[node] for node in nodes if reader.one(sql, (pool, node, "pool-locked"))]:
        detail = phrase("storage pool {pool} is locked on node {node}; unlock it first", pool=row.name, node=locked[0])
        raise Conflict("pool-locked", detail, hint=unlock_command(row.name, locked[0]))
    if lacking := [node_names(reader)[node] for node in nodes if reader.one(sql, (pool, node, "pool-unavailable"))]:
        detail = phrase(
            "the former disks of this pool are missing on node {node}; accept their loss first", node=lacking[0]
        )
        raise Conflict("pool-unavailable", detail, hint=accept_command(row.name, lacking[0]))
    return row.name, all(encrypted.is_encrypted(reader, row, node) for node in nodes)


async def _choose(
    context: NodeContext, actor: Actor, choices: Sequence[str], *, name: str = "", pool: str = "", encrypt: bool = False
) -> tuple[str, Chosen, bool]:
    """Return the name of the pool, the disks that it would get, and whether encrypted. Raises the first obstacle."""
    names, chosen = await context.read(node_names), {}
    wanted = choice.group_by_node(choices, names)
    name, encrypts = await context.read(partial(_check_pool, name=name, pool=pool, nodes=wanted, encrypt=encrypt))
    for node, answer in (await _ask_nodes(context, wanted, actor)).items():
        if isinstance(answer, Problem):
            raise answer
        chosen[node] = choice.choose(names[node], answer, wanted[node], name, is_new=not pool, encrypts=encrypts)
    choice.require_separate(chosen)
    return name, chosen, encrypts


def _ids(chosen: Chosen) -> dict[str, tuple[str, ...]]:
    return {node: tuple(disk.id for disk in disks) for node, disks in chosen.items()}


def _to_plan(name: str, chosen: Chosen, names: Mapping[str, str], not_asked: Sequence[str] = ()) -> PoolDiskPlan:
    disks = [
        PlannedPoolDisk(node=names[node], name=disk.name, size_bytes=disk.size_bytes, model=disk.model, id=disk.id)
        for node in sorted(chosen, key=names.__getitem__)
        for disk in chosen[node]
    ]
    return PoolDiskPlan(name=name, volume_group=group_of(name), disks=disks, not_asked=list(not_asked))


async def preview_disks(context: NodeContext, request: requests.PreviewPoolDisks, actor: Actor) -> PoolDiskPlan:
    """See ``PreviewPoolDisks``."""
    name, chosen, encrypts = await _choose(
        context, actor, request.disks.split(","), name=request.name, pool=request.pool, encrypt=request.encrypt
    )
    return replace(_to_plan(name, chosen, await context.read(node_names)), encrypted=encrypts)


async def add_pool_on_disks(context: NodeContext, request: AddPool, actor: Actor) -> StorePoolDisks:
    """Return the command for a new pool whose disks are all empty."""
    name, chosen, encrypts = await _choose(context, actor, request.disks, name=request.name, encrypt=request.encrypt)
    command = StorePoolDisks(name=name, disks=_ids(chosen), reserve_percent=request.reserve_percent)
    return replace(command, key=(key := new_key()), key_id=key_id(key)) if encrypts else command


async def extend_pool(context: NodeContext, request: requests.ExtendPool, actor: Actor) -> dict[str, str]:
    """See ``ExtendPool``."""
    name, chosen, _ = await _choose(context, actor, request.disks, pool=request.pool)
    return dict(await propose_as_user(StorePoolDisks(name=name, pool=request.pool, disks=_ids(chosen))))


async def _find_leftovers(context: NodeContext, name: str, actor: Actor) -> tuple[Chosen, list[str]]:
    """Return the disks of a removed pool if they can be released, and the names of the nodes that have not answered."""
    await context.read(partial(records.require_removed, name=name))
    await context.read(partial(records.require_idle, name=name))
    names, found, problems = await context.read(node_names), {}, {}
    with_keys = await context.read(partial(encrypted.nodes_of, name=name))  # even if their disks are gone
    for node, answer in (await _ask_nodes(context, names, actor)).items():
        if isinstance(answer, Problem):
            problems[names[node]] = answer
        elif name in answer.needed:
            raise choice.refusal(names[node], answer.needed[name], "girginosvm explain disk-not-empty")
        elif (disks := [disk for disk in answer.disks if disk.pool == name]) or node in with_keys:
            found[node] = disks
    if found:
        return found, sorted(problems)
    if problems:
        raise problems[min(problems)]
    detail = phrase("no node has disks of a removed storage pool {name}", name=name)
    raise NotFound("pool-missing", detail, hint="girginosvm node list --disks")


async def preview_release(context: NodeContext, request: requests.PreviewDiskRelease, actor: Actor) -> PoolDiskPlan:
    """See ``PreviewDiskRelease``."""
    found, not_asked = await _find_leftovers(context, request.name, actor)
    return _to_plan(request.name, found, await context.read(node_names), not_asked)


async def release_disks(context: NodeContext, request: requests.ReleasePoolDisks, actor: Actor) -> dict[str, str]:
    """See ``ReleasePoolDisks``."""
    found, not_asked = await _find_leftovers(context, request.name, actor)
    answer = await propose_as_user(StoreDiskRelease(name=request.name, nodes=tuple(found)))
    return {**answer, "not_asked": ", ".join(not_asked)}


HANDLERS: Final[dict[type, Any]] = {
    requests.ListNodeDisks: list_disks,
    requests.SurveyDisks: survey_disks,
    requests.PreviewPoolDisks: preview_disks,
    requests.ExtendPool: extend_pool,
    requests.PreviewDiskRelease: preview_release,
    requests.ReleasePoolDisks: release_disks,
}
