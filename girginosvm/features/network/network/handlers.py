"""Checks new networks against the host that has received the request. The other nodes check their own hosts later."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.commands import AddNetwork, ChangeNetwork, ImportNetworks
from girginosvm.features.network.network.definition import bridge_spec, define_network, expand_ranges, network_spec
from girginosvm.features.network.network.load_desired import empty_routing
from girginosvm.features.network.network.network_file import parse_networks
from girginosvm.features.network.network.overlaps import find_overlap
from girginosvm.features.network.network.plan import find_conflicts
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.shared.context import NodeContext


async def check_network(context: NodeContext, command: AddNetwork, actor: Actor) -> AddNetwork:
    """Raise Conflict ``network-taken`` if this host cannot have the network. A joining node has it already."""
    command = command.without_ranges()
    network = define_network(command)
    # An overlap with another network is left to the state machine, whose error names that network.
    is_here = actor.kind != "node" and not context.settings.witness and command.node in ("", context.node)
    if is_here and not await context.read(lambda reader: find_overlap(reader, network)):
        bridges, specs = context.host.bridges, tuple(map(bridge_spec, (*await context.read(all_networks), network)))
        reason = find_conflicts(specs, await bridges.observe(), await bridges.uses()).get(command.bridge)
        if not reason and (spec := network_spec(network)):
            routing = await context.read(lambda reader: empty_routing(reader, context))
            reason = await context.host.routing.problem(msgspec.structs.replace(routing, networks=(spec,)))
        if reason:
            raise Conflict("network-taken", phrase("{reason} (on node {node})", reason=reason, node=context.node_name))
    return command if network.addresses else msgspec.structs.replace(command, cidr=network.cidr)


async def check_vpc(context: NodeContext, command: CreateVpc, actor: Actor) -> CreateVpc:
    """Raise Conflict ``network-taken`` if this host cannot have the network of the VPC."""
    await check_network(context, command.as_network(), actor)
    return command


async def expand_addresses(context: NodeContext, command: ChangeNetwork, actor: Actor) -> ChangeNetwork:
    """Replace ranges by their addresses."""
    return msgspec.structs.replace(command, add_addresses=expand_ranges("/add_addresses", command.add_addresses))


async def read_networks(context: NodeContext, command: ImportNetworks, actor: Actor) -> ImportNetworks:
    """Replace the user's file by checked commands, in JSON."""
    bridges = () if context.settings.witness else await context.host.bridges.observe()
    node_ids = await context.read(lambda reader: reader.mapping("SELECT name, id FROM node ORDER BY id"))
    host_bridges = {bridge.name for bridge in bridges if not bridge.managed}
    host_bridges |= {network.bridge for network in await context.read(all_networks) if network.kind == "bridge"}
    commands = await asyncio.to_thread(parse_networks, command.document, host_bridges, node_ids)
    checked = [await check_network(context, network, actor) for network in commands]
    # What `net show` has printed can be imported at any feature level.
    checked = await context.read(lambda reader: [each if each.dhcp else each.for_cluster(reader) for each in checked])
    # An older release would refuse a key that it does not know, even without a value.
    entries = [
        {key: value for key, value in each.items() if value is not None} for each in msgspec.to_builtins(checked)
    ]
    return ImportNetworks(document=msgspec.json.encode(entries).decode())


HANDLERS: Final[dict[type, object]] = {
    AddNetwork: check_network,
    ChangeNetwork: expand_addresses,
    CreateVpc: check_vpc,
    ImportNetworks: read_networks,
}
