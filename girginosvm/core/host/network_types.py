"""Types of bridges, firewalls, routing and neighbour discovery, which features and drivers share."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.host.host_types import Link

# The gateway of routed networks and VPCs is the same on every node, so that a guest notices nothing of a migration.
GATEWAY_MAC: Final = "02:67:76:00:00:01"
LINK_GATEWAY: Final = "169.254.0.1"  # for addresses without a network
LINK_GATEWAY6: Final = "fe80::1"
VXLAN_PORT: Final = 4789
PORT_FORWARDS: Final = "port forwards"  # stands for them among the problems by bridge

Direction = Literal["in", "out"]
Verdict = Literal["accept", "drop"]
IpProtocol = Literal["any", "tcp", "udp", "icmp", "sctp", "gre", "esp", "ah"]
DhcpService = Literal["dhcp4", "dhcp6", "router"]  # the last one answers router solicitations
DhcpOutcome = Literal["assigned", "refused", "declined"]


class PacketRule(msgspec.Struct, frozen=True, cache_hash=True):
    """A rule of a firewall. ``ports`` are ranges of destination ports; empty: all. ``remote`` has the networks of the
    other side, which do not overlap; None: all."""

    direction: Direction
    action: Verdict
    protocol: IpProtocol = "any"
    ports: tuple[tuple[int, int], ...] = ()
    remote: tuple[str, ...] | None = None


class FirewallSpec(msgspec.Struct, frozen=True, cache_hash=True):
    """The firewall of an interface. The first rule that matches a new connection decides.

    Connections are tracked in the ``zone`` of the bridge, since networks may have the same addresses.
    ``adopts_connections``: the VM has just arrived, with TCP connections that this host has not seen yet.
    ``sections`` divides the rules into parts that other firewalls may have too: it has the length of each but the last.
    """

    rules: tuple[PacketRule, ...]
    bridge: str
    zone: int
    is_vpc: bool = False
    adopts_connections: bool = False
    sections: tuple[int, ...] = ()
    is_routed: bool = False


class GatewayPin(msgspec.Struct, frozen=True):
    """Only ``macs`` may claim ``address`` on these ports of a bridge."""

    id: str
    bridge: str
    address: str
    macs: tuple[str, ...]
    ports: tuple[str, ...] = ()


class PinViolation(msgspec.Struct, frozen=True):
    """Another MAC address has claimed the address of a pin, on this port."""

    pin: str
    port: str
    mac: str


class Endpoint(msgspec.Struct, frozen=True):
    """An interface of a VM. ``addresses`` may have prefix lengths. ``node``: address of its node; empty: this one."""

    mac: str
    addresses: tuple[str, ...]
    node: str = ""


class NetworkSpec(msgspec.Struct, frozen=True, kw_only=True):
    """What a network needs on a host besides its bridge. ``number`` is unique in the cluster, from 1 to 65535.

    ``absent`` are the interfaces of this node's VMs that no guest here has. They are not among the ``endpoints``.
    ``is_restricted``: the gateway of this VPC leads neither to nodes nor to private addresses.
    """

    bridge: str
    kind: str
    number: int
    mtu: int = 1500
    vlan: int = 0
    cidrs: tuple[str, ...] = ()
    gateways: tuple[str, ...] = ()
    endpoints: tuple[Endpoint, ...] = ()
    absent: tuple[Endpoint, ...] = ()
    is_restricted: bool = False


class ForwardedPort(msgspec.Struct, frozen=True, kw_only=True):
    """A port of all nodes that leads to ``vm_port`` at ``address``, in the network with the number ``network``.
    ``node``: address of the VM's node; empty: this one. A range has ``count`` ports from these on."""

    protocol: str
    port: int
    address: str
    vm_port: int
    node: str
    bridge: str
    cidr: str
    network: int
    count: int = 1


class ForwardingSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The forwarded ports of the cluster, the bridges of this node's NAT networks, and all IPv4 addresses of nodes."""

    ports: tuple[ForwardedPort, ...] = ()
    nat_bridges: tuple[str, ...] = ()
    node_addresses: tuple[str, ...] = ()
    max_connections: int = 0


class RoutingSpec(msgspec.Struct, frozen=True):
    """All such networks. ``address`` is this node's, ``nodes`` has those of the others. An empty ``uplink`` means the
    device of the default route. ``forwarded``: all bridges whose packets the host routes.

    ``closed_addresses`` are all those of nodes and witnesses. Restricted VPCs reach only the TCP ``open_ports`` there.
    ``nests_vlans``: VLANs are made on the device of the default route even if that is in a VLAN, as up to 0.4.0.
    """

    networks: tuple[NetworkSpec, ...] = ()
    uplink: str = ""
    address: str = ""
    nodes: tuple[str, ...] = ()
    forwarded: tuple[str, ...] = ()
    closed_addresses: tuple[str, ...] = ()
    open_ports: tuple[int, ...] = ()
    forwarding: ForwardingSpec = ForwardingSpec()
    nests_vlans: bool = False


class TapSpec(msgspec.Struct, frozen=True):
    """The device on the host of an interface with this MAC address, and the bridge and MTU of its network."""

    tap: str
    mac: str
    bridge: str
    mtu: int = 1500


class Announcement(msgspec.Struct, frozen=True):
    """The addresses of an interface on this host. With ``is_routed`` the host announces them as its own."""

    tap: str
    mac: str
    bridge: str
    addresses: tuple[str, ...]
    is_routed: bool = False


class RouterAdvertisement(msgspec.Struct, frozen=True):
    """What one guest is told about its IPv6 network. It forms its address in ``prefix``. With ``is_managed`` it asks
    DHCPv6 instead, and ``prefix``, if any, is what it reaches without a router."""

    tap: str
    mac: str
    bridge: str
    prefix: str
    mtu: int = 1500
    dns: tuple[str, ...] = ()
    is_managed: bool = False
    is_default_router: bool = True


class DhcpSettings(msgspec.Struct, frozen=True, kw_only=True):
    """What DHCP tells one interface. ``routes`` are pairs of network and router. ``lease6`` is ``address6``, or the
    /64 that contains it."""

    vm: str
    mac: str
    host_name: str
    mtu: int
    address: str = ""
    prefix: int = 32
    gateway: str = ""
    has_default_route: bool = False
    routes: tuple[tuple[str, str], ...] = ()
    dns: tuple[str, ...] = ()
    lease6: str = ""
    address6: str = ""
    dns6: tuple[str, ...] = ()
    advertisement: RouterAdvertisement | None = None


class DhcpEvent(msgspec.Struct, frozen=True):
    """A guest has got its lease, was refused another address, or has declined its own because that is in use."""

    tap: str
    lease: str
    outcome: DhcpOutcome


class BridgeSpec(msgspec.Struct, frozen=True):
    """A bridge that must exist. With ``nat`` the host owns ``gateway``, and routes and masquerades ``cidr``.
    ``routed`` has other networks that the host routes there."""

    name: str
    cidr: str = ""
    gateway: str = ""
    nat: bool = False
    mtu: int = 1500
    routed: tuple[str, ...] = ()


class ObservedBridge(msgspec.Struct, frozen=True, rename={"managed": "ours", "learns_unfiltered": "learns_unseen"}):
    """An observed bridge with its addresses (``192.0.2.1/24``) and ports.

    * ``learns_unfiltered``: it also learns MAC addresses from frames that no filter has checked (IEEE 802.1Q 8.6.3)
    * ``nat``: our NAT rules for it exist
    * ``mac_moves``: its MAC address changes with its ports
    * ``changed``: it belongs to the host, and girginosvm has changed it
    """

    name: str
    up: bool
    addresses: tuple[str, ...] = ()
    ports: tuple[str, ...] = ()
    mtu: int = 1500
    managed: bool = False
    learns_unfiltered: bool = False
    nat: bool = False
    mac_moves: bool = False
    changed: bool = False


DeviceKind = Literal["card", "bond", "bridge", "vlan", "other"]


class NetworkDevice(msgspec.Struct, frozen=True, kw_only=True):
    """A network device of a host. ``ports`` are those of a bridge or a bond, without taps. ``parent`` is the device
    that a VLAN is on. ``managed``: girginosvm has created it. ``speed_mbit_s`` is 0 if unknown. ``mac`` is a card's
    own, also in a bond. Only the device with the default route has a ``gateway``, which is that of IPv6 only on a host
    without one for IPv4. ``leases`` are those of the ``addresses`` that come from DHCP or from a router."""

    name: str
    kind: DeviceKind
    has_link: bool
    ports: tuple[str, ...] = ()
    parent: str = ""
    addresses: tuple[str, ...] = ()
    mtu: int = 1500
    managed: bool = False
    speed_mbit_s: int = 0
    mac: str = ""
    bond_mode: str = ""
    vlan: int = 0
    gateway: str = ""
    gateway6: str = ""
    leases: tuple[str, ...] = ()


class HostNetwork(msgspec.Struct, frozen=True):
    """A network that the host itself uses: ``address`` of the host is in it, or, if empty, a route leads there."""

    cidr: str
    device: str
    address: str = ""


class HostNetworkUsage(msgspec.Struct, frozen=True):
    """Device names and networks that new bridges must not take from the host. ``devices`` are not bridges."""

    devices: tuple[str, ...] = ()
    networks: tuple[HostNetwork, ...] = ()


class InterfaceFilter(msgspec.Struct, frozen=True):
    """What one tap may send: frames from this MAC address, with these IP addresses or IPv6 prefixes. Without addresses,
    something else assigns them. ``revision`` counts the changes of the VM's firewall. Requests for ``services`` go
    to the node only."""

    tap: str
    mac: str
    addresses: tuple[str, ...]
    firewall: FirewallSpec | None = None
    revision: int = 0
    services: tuple[DhcpService, ...] = ()
    link: Link = Link()


class ManagementEndpoints(msgspec.Struct, frozen=True):
    """Endpoints that guests must not reach: the management ports of all nodes.

    ``addresses`` are those of the nodes. ``ports`` are those of settings and centers, besides the default ones.
    ``taps`` are interfaces of guests on this host that are not named ``gvm*``. The guests at ``api_taps`` may
    connect to ``api_ports``.

    With a ``raft_port``, this host accepts leases, replicated disks and migrations from ``addresses`` only.
    ``closes_raft``: Raft too. That ends by itself after a minute, unless it is asked for again.
    """

    addresses: tuple[str, ...] = ()
    ports: tuple[int, ...] = ()
    taps: tuple[str, ...] = ()
    raft_port: int = 0
    closes_raft: bool = False
    api_taps: tuple[str, ...] = ()
    api_ports: tuple[int, ...] = ()


class SharedSpeed(msgspec.Struct, frozen=True):
    """The speed that the taps of one VM have together, in each direction."""

    taps: tuple[str, ...]
    mbit_s: int


class MeterSpec(msgspec.Struct, frozen=True):
    """``gateway_taps`` are in VPCs with a gateway. What passes between them and that gateway is counted."""

    gateway_taps: tuple[str, ...] = ()
    speeds: tuple[SharedSpeed, ...] = ()
