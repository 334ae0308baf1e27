"""Answers the requests for network devices and tests, from this host or by asking other nodes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import stale_nodes
from girginosvm.features.network.host_network.probe import probe_network
from girginosvm.features.network.host_network.requests import (
    CheckNetwork,
    ListNetworkDevices,
    NetworkChecks,
    NetworkDevices,
    NodeNetworkDevice,
    ProbeNetwork,
)
from girginosvm.features.network.host_network.service import own_devices
from girginosvm.features.network.host_network.tester import NetworkTester
from girginosvm.features.network.network.records import get_network
from girginosvm.features.shared.context import NodeContext

_TIMEOUT_S: Final = 3.0  # `net show` waits for all nodes


async def _list_devices(context: NodeContext, request: ListNetworkDevices, actor: Actor) -> NetworkDevices:
    """Return the devices of one node, or of all that answer."""
    if request.node == context.node:
        return await own_devices(context)
    if request.node:
        return await ask_node(context, request.node, request, actor, NetworkDevices, timeout_s=_TIMEOUT_S)
    names = await context.read(lambda reader: reader.mapping("SELECT id, name FROM node ORDER BY name, id"))
    unreachable = await context.read(stale_nodes)

    async def part_of(node: str) -> NetworkDevices:
        try:
            if node == context.node or node not in unreachable:
                return await _list_devices(context, ListNetworkDevices(node=node), actor)
        except Problem as problem:
            context.log.info("network.devices-unknown", node=names[node], detail=problem.detail)
        return NetworkDevices(unknown=[names[node]])

    parts = await asyncio.gather(*map(part_of, names))
    return NetworkDevices(
        items=[item for part in parts for item in part.items],
        without_card=[item for part in parts for item in part.without_card],
        two_tags=[item for part in parts for item in part.two_tags],
        unknown=[name for part in parts for name in part.unknown],
    )


async def devices_by_member(
    context: NodeContext, actor: Actor, members: Sequence[MemberRow]
) -> dict[str, list[NodeNetworkDevice]]:
    """Return the devices of each member that answers, by its ID."""
    found = {}

    async def ask(node: str) -> None:
        with contextlib.suppress(Problem):
            found[node] = (await _list_devices(context, ListNetworkDevices(node=node), actor)).items

    await asyncio.gather(*(ask(member.id) for member in members))
    return found


async def _check_network(context: NodeContext, request: CheckNetwork, actor: Actor) -> NetworkChecks:
    hosts = [member for member in await context.read(members) if not member.witness]
    tester = NetworkTester(context, actor, hosts)
    if request.network:
        checks = await tester.check_network(await context.read(lambda reader: get_network(reader, request.network)))
    else:
        devices = await devices_by_member(context, actor, hosts)
        tester.unknown.update(host.name for host in hosts if host.id not in devices)
        checks = await tester.check_hosts(devices)
    checks.sort(key=lambda check: (check.network, check.node, check.kind, check.target))
    is_ok = not tester.unknown and all(check.result == "ok" for check in checks)
    return NetworkChecks(ok=is_ok, items=checks, unknown=sorted(tester.unknown))


HANDLERS: Final[dict[type, object]] = {
    ListNetworkDevices: _list_devices,
    CheckNetwork: _check_network,
    ProbeNetwork: probe_network,
}
