"""The request for the network devices of hosts, and its answer."""

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.core.host.network_types import NetworkDevice


class NodeNetworkDevice(NetworkDevice, frozen=True, kw_only=True):
    """A network device of a node's host. ``ports``: those of a bridge or a bond, without the interfaces of VMs.
    ``parent``: the device that a VLAN is on. ``managed``: girginosvm has created it."""

    node: str


class NetworkWithoutCard(msgspec.Struct, frozen=True, kw_only=True):
    """A network of the kind `bridge` whose bridge has no card on a node. Its VMs there reach only each other."""

    network: str
    bridge: str
    node: str


class NetworkDevices(msgspec.Struct, frozen=True, kw_only=True):
    """``unknown``: the nodes that have not answered."""

    items: list[NodeNetworkDevice] = []
    without_card: list[NetworkWithoutCard] = []
    unknown: list[str] = []


@action(
    "GET /v1/network-devices",
    cli="node network",
    permission="network.read",
    summary="List the network cards, bonds and bridges of the hosts",
    response=NetworkDevices,
    positionals=("node",),
    examples=("girginosvm node network", "girginosvm node network h2"),
)
class ListNetworkDevices(AgentRequest, frozen=True, kw_only=True):
    """Each host is asked now. The interfaces of VMs, and the devices of NAT networks, routed networks and VPCs, are
    left out. To change a device, use the tools of the host."""

    node: Annotated[str, field("Node, by name or ID; empty: all.", resource="node", max_length=63)] = ""
