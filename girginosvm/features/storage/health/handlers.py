"""Answers `status --storage`, from a scan of this node and by asking the others."""

from __future__ import annotations

import asyncio
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem
from girginosvm.core.texts.phrases import reason_of
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.health.assessment import last_known, to_response
from girginosvm.features.storage.health.members import WatchedMember, find_member, load_members
from girginosvm.features.storage.health.monitor import node_health
from girginosvm.features.storage.health.records import SEVERITY, reported_parts, worst
from girginosvm.features.storage.health.requests import ShowStorageHealth
from girginosvm.features.storage.health.responses import PartHealth, StorageHealth

_TIMEOUT_S: Final = 25.0
# A node that counts as unreachable may still answer, as it does while there is no quorum.
_STALE_TIMEOUT_S: Final = 5.0


async def show_health(context: NodeContext, request: ShowStorageHealth, actor: Actor) -> StorageHealth:
    """See ``ShowStorageHealth``."""
    members = await context.read(load_members)
    if all(member.id != context.node for member in members):  # before its first report
        members.append(WatchedMember(context.node, context.node_name, is_stale=False))
    if request.node:
        members = [find_member(members, request.node)]
    answers = await asyncio.gather(*(_parts_of(context, member, request.max_age_s, actor) for member in members))
    parts = sorted((part for answer in answers for part in answer), key=lambda part: -SEVERITY[part.state])
    return StorageHealth(verdict=worst(part.state for part in parts), parts=parts)


async def _parts_of(context: NodeContext, member: WatchedMember, max_age_s: int, actor: Actor) -> list[PartHealth]:
    if member.id == context.node:
        health = await node_health(context, max_age_s)
        context.trigger("storage_health")
        return [to_response(part, member.name, rfc3339(health.at_ms) if health.at_ms else "") for part in health.parts]
    request = ShowStorageHealth(node=member.id, max_age_s=max_age_s)
    timeout_s = _STALE_TIMEOUT_S if member.is_stale else _TIMEOUT_S
    try:
        return (await ask_node(context, member.id, request, actor, StorageHealth, timeout_s=timeout_s)).parts
    except (Problem, msgspec.MsgspecError) as error:
        is_plain = isinstance(error, Problem) and error.code == "node-unreachable"
        reported = await context.read(lambda reader: reported_parts(reader, member.id))
        parts = last_known(reported, "unreachable", "" if is_plain else reason_of(error))
        return [to_response(part, member.name, "") for part in parts]


HANDLERS: Final[dict[type, Any]] = {ShowStorageHealth: show_health}
