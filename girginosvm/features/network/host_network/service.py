"""Reads the network devices of this node's host, and finds the networks that they do not connect."""

from __future__ import annotations

import msgspec

from girginosvm.features.network.host_network.requests import (
    NetworkDevices,
    NetworkWithoutCard,
    NetworkWithTwoTags,
    NodeNetworkDevice,
)
from girginosvm.features.network.network.load_desired import empty_routing
from girginosvm.features.network.network.records import all_networks
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.host_network.trunk import default_route_device, tag_carrier


async def own_devices(context: NodeContext) -> NetworkDevices:
    """Return what this host has now. Raises HostError if that cannot be read.

    A bridge that does not exist yet counts as one without a card, since the node will create it so. The card of a
    VLAN is the node's own work, whose failure is a problem of the network.
    """
    if context.settings.witness:
        return NetworkDevices()
    node, devices = context.node_name, await context.host.routing.devices()
    networks = [each for each in await context.read(all_networks) if each.node in ("", context.node)]
    internal = {each.bridge for each in networks if each.kind != "bridge"}
    connected = {device.name for device in devices if device.ports}
    return NetworkDevices(
        items=[
            NodeNetworkDevice(node=node, **msgspec.structs.asdict(device))
            for device in devices
            if not (device.managed and device.name in internal)
        ],
        without_card=[
            NetworkWithoutCard(network=each.name, bridge=each.bridge, node=node)
            for each in networks
            if each.kind == "bridge" and not each.vlan and each.bridge not in connected
        ],
        two_tags=[
            NetworkWithTwoTags(network=name, device=device, node=node) for name, device in await nested_vlans(context)
        ],
    )


async def nested_vlans(context: NodeContext) -> tuple[tuple[str, str], ...]:
    """Return each network whose VLAN is inside the host's own VLAN unasked, with the device of that VLAN."""
    routing = await context.read(lambda reader: empty_routing(reader, context))
    if context.settings.witness or routing.uplink or not routing.nests_vlans:
        return ()
    devices = {device.name: device for device in await context.host.routing.devices()}
    uplink = default_route_device(devices.values())
    if tag_carrier(devices, uplink) == uplink:
        return ()
    ours = {each.name for each in devices.values() if each.managed}
    connected = {each.name for each in devices.values() if not ours.issuperset(each.ports)}
    return tuple(
        (each.name, uplink)
        for each in await context.read(all_networks)
        if each.vlan and each.node in ("", context.node) and each.bridge not in connected
    )


async def leased_cluster_address(context: NodeContext) -> str:
    """Return the address at which other nodes reach this one if it is a lease, or else an empty text."""
    address = (await context.read(lambda reader: empty_routing(reader, context))).address
    leases = (text for device in await context.host.routing.devices() for text in device.leases)
    return address if any(text.partition("/")[0] == address for text in leases) else ""


def wanted_replication_address(context: NodeContext) -> str:
    """Return the setting ``replication_address``, or else the address that `node interface set` has given the host."""
    if context.settings.replication_address or context.settings.witness:
        return context.settings.replication_address
    return context.host.networking.replication_address().partition("/")[0]
