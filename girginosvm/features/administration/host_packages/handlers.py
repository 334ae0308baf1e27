"""Answers `node list --packages`, from this host and by asking the others."""

from __future__ import annotations

import asyncio
from typing import Any, Final

from msgspec.structs import replace

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem
from girginosvm.features.administration.host_packages.own_host import describe_host
from girginosvm.features.administration.host_packages.records import check_settings
from girginosvm.features.administration.host_packages.requests import (
    NodePackages,
    PackagesOfHosts,
    ShowPackages,
    WaitingPackage,
)
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.storage.health.members import WatchedMember, find_member, load_members

_TIMEOUT_S: Final = 25.0
_STALE_TIMEOUT_S: Final = 5.0


@once_per_agent
def _turn(context: NodeContext) -> asyncio.Lock:
    """Each look at the host starts a process, and every viewer may ask for one."""
    return asyncio.Lock()


async def show_packages(context: NodeContext, request: ShowPackages, actor: Actor) -> PackagesOfHosts:
    """See ``ShowPackages``."""
    members = await context.read(load_members)
    if request.node:
        members = [find_member(members, request.node)]
    parts = await asyncio.gather(*(_part_of(context, member, actor) for member in members))
    nodes: dict[WaitingPackage, list[str]] = {}
    for package in (package for part in parts for package in part.packages):
        nodes.setdefault(replace(package, nodes=()), []).extend(package.nodes)
    packages = [replace(package, nodes=tuple(names)) for package, names in nodes.items()]
    return PackagesOfHosts(
        daily=(await context.read(check_settings)).daily,
        hosts=[host for part in parts for host in part.hosts],
        packages=sorted(packages, key=lambda package: (not package.security, package.name)),
    )


async def _part_of(context: NodeContext, member: WatchedMember, actor: Actor) -> PackagesOfHosts:
    try:
        if member.id == context.node:
            async with _turn(context):
                return await describe_host(context, member.name)
        request, timeout_s = ShowPackages(node=member.id), _STALE_TIMEOUT_S if member.is_stale else _TIMEOUT_S
        return await ask_node(context, member.id, request, actor, PackagesOfHosts, timeout_s=timeout_s)
    except Problem as problem:
        reason = problem.detail.replace(member.id, member.name)  # errors name a witness by its ID
        host = NodePackages(node=member.name, state="unknown", problem=reason)
        return PackagesOfHosts(daily=False, hosts=[host])


HANDLERS: Final[dict[type, Any]] = {ShowPackages: show_packages}
