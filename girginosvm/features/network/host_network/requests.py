"""The requests that list the network devices of hosts and test networks, and their answers."""

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.core.host.network_types import NetworkDevice


class NodeNetworkDevice(NetworkDevice, frozen=True, kw_only=True):
    """A network device of a node's host. ``ports``: those of a bridge or a bond, without the interfaces of VMs.
    ``parent``: the device that a VLAN is on. ``managed``: girginosvm has created it. ``speed_mbit_s``: 0 if unknown.
    ``gateway``: that of the default route, if it leads through this device. ``leases``: those of the ``addresses`` that
    come from DHCP or from a router."""

    node: str


class NetworkWithoutCard(msgspec.Struct, frozen=True, kw_only=True):
    """A network of the kind `bridge` whose bridge has no card on a node. Its VMs there reach only each other."""

    network: str
    bridge: str
    node: str


class NetworkWithTwoTags(msgspec.Struct, frozen=True, kw_only=True):
    """A network whose VLAN is inside of a host's own VLAN on ``device``, because the safeguard `vlan-trunk` is off."""

    network: str
    device: str
    node: str


class NetworkDevices(msgspec.Struct, frozen=True, kw_only=True):
    """``unknown``: the nodes that have not answered."""

    items: list[NodeNetworkDevice] = []
    without_card: list[NetworkWithoutCard] = []
    two_tags: list[NetworkWithTwoTags] = []
    unknown: list[str] = []


@action(
    "GET /v1/network-devices",
    cli="node network",
    permission="network.read",
    summary="List the network cards, bonds and bridges of the hosts",
    response=NetworkDevices,
    positionals=("node",),
    examples=("girginosvm node interface list", "girginosvm node interface list h2"),
)
class ListNetworkDevices(AgentRequest, frozen=True, kw_only=True):
    """Each host is asked now. The interfaces of VMs, and the devices of NAT networks, routed networks and VPCs, are
    left out. `node interface set` changes a device."""

    node: Annotated[str, field("Node, by name or ID; empty: all.", resource="node", max_length=63)] = ""


class NetworkCheck(msgspec.Struct, frozen=True, kw_only=True):
    """Whether ``node`` reaches ``target``, which is another node or the address of a gateway. ``largest_bytes`` is the
    largest tested packet that passes in both directions; ``needed_bytes`` should. Both are 0 for a gateway."""

    network: str
    node: str
    target: str
    kind: Literal["node", "gateway"]
    result: Literal["ok", "too-small", "silent"]
    largest_bytes: int = 0
    needed_bytes: int = 0


class NetworkChecks(msgspec.Struct, frozen=True, kw_only=True):
    """``unknown``: the nodes that could not be asked. ``ok``: there is none, and no check has failed."""

    ok: bool
    items: list[NetworkCheck]
    unknown: list[str]


@action(
    "GET /v1/network-test",
    cli="net test",
    permission="network.test",
    summary="Test from each node whether the gateway and the other nodes answer in a network",
    response=NetworkChecks,
    positionals=("network",),
    examples=("girginosvm net test servers", "girginosvm net test"),
)
class CheckNetwork(AgentRequest, frozen=True, kw_only=True):
    """It sends packets up to the full MTU, needs no VM and no free address, and takes a few seconds. The exit code is 1
    if a check fails or a node cannot be asked."""

    network: Annotated[
        str, field("Network, by name or ID; empty: those of the hosts themselves.", resource="network", max_length=63)
    ] = ""


class NodeProbe(msgspec.Struct, frozen=True, kw_only=True):
    """``frames``: the largest one from each other node, by its number. ``pings``: the MTU of the route and the largest
    answered packet, by address. ``gateways``: whether each has answered."""

    frames: dict[int, int] = {}
    pings: dict[str, tuple[int, int]] = {}
    gateways: dict[str, bool] = {}


@action(
    "GET /v1/nodes/{node}/network-probe",
    permission="network.report",
    summary="Do the part of one node in the test of a network",
    response=NodeProbe,
)
class ProbeNetwork(AgentRequest, frozen=True, kw_only=True):
    """Only nodes ask this of each other."""

    node: Annotated[str, field("ID of the node that is asked.", max_length=64)]
    network: Annotated[str, field("ID of a network on whose bridge frames are exchanged.", max_length=64)] = ""
    marker: Annotated[str, field("Marks the frames of this test.", pattern="^([0-9a-f]{32})?$")] = ""
    number: Annotated[int, field("Number of this node among those that send frames.", ge=0, le=9999)] = 0
    count: Annotated[int, field("How many nodes send frames.", ge=0, le=10_000)] = 0
    addresses: Annotated[str, field("Addresses of nodes to ping, separated by spaces.", max_length=8000)] = ""
    gateway: Annotated[bool, field("Also ask the host's default gateway.")] = False
