"""Answers the request for network devices, from this host or by asking other nodes."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import stale_nodes
from girginosvm.features.network.host_network.requests import ListNetworkDevices, NetworkDevices
from girginosvm.features.network.host_network.service import own_devices
from girginosvm.features.shared.context import NodeContext

_TIMEOUT_S: Final = 3.0  # `net show` waits for all nodes


async def _list_devices(context: NodeContext, request: ListNetworkDevices, actor: Actor) -> NetworkDevices:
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
        unknown=[name for part in parts for name in part.unknown],
    )


HANDLERS: Final[dict[type, object]] = {ListNetworkDevices: _list_devices}
