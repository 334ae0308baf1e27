"""The nftables rules of forwarded ports. Pure.

The mark of such a connection has ``FORWARDED`` and the number of the VM's network, or 0 if the VM is on another node.
The VM's firewall needs no rule here: it sees the translated packets at the VM's tap.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from girginosvm.core.host.network_types import RoutingSpec
from girginosvm.hypervisor.conntrack.masquerading import FIRST_PORT, LAST_PORT
from girginosvm.hypervisor.conntrack.rules import INCOMING_FACTOR, connection_limit
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of
from girginosvm.hypervisor.port_forwarding.tunnel import DEVICE, Tunnel

_FORWARDED: Final = f"ct mark & {marks.FORWARDED:#x} != 0"
_FIRST_PACKET: Final = "ct state new ct status & confirmed == 0"
_PORT: Final = "meta l4proto . th dport"
_NETWORK: Final = f"ct mark & {marks.NUMBER_MASK:#x}"
_TUNNEL: Final = f'"{DEVICE}"'


class Target(NamedTuple):
    """Where this node sends the connections to a port. ``network`` is 0 if that is another node."""

    address: str
    port: int
    network: int


Targets = Mapping[tuple[str, int], Target]  # by protocol and port


def targets_of(spec: RoutingSpec, tunnel: Tunnel) -> Targets:
    """Return the ports that this node can forward.

    A VPC that the node has failed to set up has no routing table, so its packets would go to another network."""
    bridges = {*spec.forwarding.nat_bridges, *(network.bridge for network in spec.networks)}
    targets = {}
    for each in spec.forwarding.ports:
        if each.node in tunnel.peers:
            first = Target(tunnel.address_to(each.node), each.port, 0)
        elif not each.node and each.bridge in bridges:
            first = Target(each.address, each.vm_port, each.network)
        else:
            continue
        for step in range(each.count):
            targets[each.protocol, each.port + step] = Target(first.address, first.port + step, first.network)
    return targets


def definitions(spec: RoutingSpec, tunnel: Tunnel, targets: Targets, own_addresses: list[str]) -> str:
    """Return the contents of the table, for the family inet. ``own_addresses`` are the IPv4 addresses of the host."""
    text = _check_chains(spec) + _routing_chains(spec, tunnel) if spec.forwarding.ports else ""
    if not (targets and own_addresses):
        return text
    if limit := spec.forwarding.max_connections * INCOMING_FACTOR:
        text += _connection_limits(spec, limit)
    source = spec.address if spec.address in own_addresses else own_addresses[0]
    return text + _selection_chains(spec, targets, own_addresses) + _translation_chains(targets, source)


def _connection_limits(spec: RoutingSpec, limit: int) -> str:
    """Return the chains that limit the connections of each forward. All ports of a range count as its first one."""
    ranges = [each for each in spec.forwarding.ports if each.count > 1]
    shared = [
        (
            f"meta l4proto {each.protocol} th dport {each.port}-{each.port + each.count - 1}",
            f"th dport & 0 | {each.port}",
        )
        for each in ranges
    ]
    return connection_limit(
        "accepted", hook("prerouting", -110), f"{_FIRST_PACKET} {_FORWARDED}", "th dport", limit, groups=shared
    )


def _selection_chains(spec: RoutingSpec, targets: Targets, own_addresses: list[str]) -> str:
    """Return the chains that decide whether a new connection is forwarded, and mark it."""
    rules = [
        hook("prerouting", -120),
        f"meta nfproto ipv4 {_FIRST_PACKET} {_PORT} {{ {', '.join(map(_key, targets))} }} jump to_port",
    ]
    own = f"ip daddr {one_of(own_addresses)}"
    to_port = [
        "tcp flags & (syn | ack) != syn accept",
        f"iifname {_TUNNEL} goto select",
        f"{own} socket wildcard <= 1 accept",  # any socket: a program of the host keeps its port
    ]
    # The answer to a guest behind NAT finds its way only if the guest's own node forwards the connection.
    to_node = f"ip daddr {one_of((*own_addresses, *spec.forwarding.node_addresses))} goto from_guest"
    vpcs = [network for network in spec.networks if network.kind == "vpc"]
    if allowed := [marks.VPC | vpc.number for vpc in vpcs if not vpc.is_restricted]:
        to_port.append(f"ct mark {one_of(allowed)} {to_node}")
    to_port += [f'iifname "{vpc.bridge}" accept' for vpc in vpcs]
    to_port += [f'iifname "{bridge}" {to_node}' for bridge in spec.forwarding.nat_bridges]
    to_port.append(f"{own} goto select")
    networks = ", ".join(f"{_key(port)} : {marks.FORWARDED | target.network}" for port, target in targets.items())
    return (
        chain("select", [f"ct mark set {_PORT} map {{ {networks} }}"])
        + chain("from_guest", ["jump select", f"ct mark set ct mark | {marks.FROM_NAT:#x}"])
        + chain("to_port", to_port)
        + chain("arriving", rules)
    )


def _translation_chains(targets: Targets, source: str) -> str:
    destinations = [hook("prerouting", -110, "nat")]
    for name in ("tcp", "udp"):
        if own := [f"{port} : {to.address} . {to.port}" for (kind, port), to in targets.items() if kind == name]:
            destinations.append(f"{_FORWARDED} dnat ip to {name} dport map {{ {', '.join(own)} }}")
    from_nat = f"{_FORWARDED} ct mark & {marks.FROM_NAT:#x} != 0 meta l4proto {{ tcp, udp }}"
    sources = [
        hook("postrouting", 80, "nat"),
        f"{from_nat} snat ip to {source}:{FIRST_PORT}-{LAST_PORT}",
        f"{_FORWARDED} snat ip to ip saddr",  # no later rule hides the client
    ]
    return chain("destinations", destinations) + chain("sources", sources)


def _routing_chains(spec: RoutingSpec, tunnel: Tunnel) -> str:
    """Return the chains that choose the routing table of each packet. The last rule that matches decides."""
    vpcs = [network.number for network in spec.networks if network.kind == "vpc"]
    targets = sorted({each.network for each in spec.forwarding.ports if not each.node}.intersection(vpcs))
    rules = [
        _use_table(0),
        *(f"{_NETWORK} == {number} {_use_table(marks.VPC | number)}" for number in targets),
        "ct direction original accept",
        f"ct mark & {marks.FROM_NAT:#x} != 0 {_use_table(0)}",
        *(f"ct original zone {number} {_use_table(marks.VPC | number)}" for number in vpcs),
        *(
            f"ct original ip daddr {tunnel.address_from(peer)} {_use_table(tunnel.return_mark(peer))}"
            for peer in tunnel.peers
        ),
    ]
    into_tunnel = [
        hook("postrouting", 120),
        f"oifname != {_TUNNEL} accept",
        f"{_FORWARDED} tcp flags & syn == syn tcp option maxseg size set rt mtu",
        f"{_FORWARDED} meta mark set 0 accept",  # the VXLAN packet is routed by the same mark
        "drop",
    ]
    return (
        chain("choose_table", rules)
        + chain("routing", [hook("prerouting", -70), f"{_FORWARDED} goto choose_table"])
        + chain("icmp_errors", [hook("output", -145, "route"), f"{_FORWARDED} goto choose_table"])
        + chain("into_tunnel", into_tunnel)
    )


def _check_chains(spec: RoutingSpec) -> str:
    """Return the chains that keep networks with the same addresses apart.

    The kernel takes a packet from any of them for an answer, and firewalls let an answered connection pass. So only
    ``ANSWERED`` counts, which needs a packet from the right bridge."""
    networks = {each.network: each for each in spec.forwarding.ports if not each.node}
    devices = {0: DEVICE} | {number: each.bridge for number, each in networks.items()}
    answered = f"ct mark set ct mark | {marks.ANSWERED:#x} accept"
    answers = [f'{_NETWORK} == {number} iifname "{name}" {answered}' for number, name in devices.items()]
    entering = [
        hook("prerouting", -80),
        f"{_FORWARDED} ct direction reply goto answers",
        f"{_FORWARDED} ct state established,related ct mark & {marks.ANSWERED:#x} == 0 drop",
        f"{_FORWARDED} {_NETWORK} != 0 accept",
        f"iifname {_TUNNEL} drop",  # also while two nodes each believe that the other one has the VM
    ]
    # A client with an address of the VM's network would pass the rules for its neighbours.
    delivery = [
        f'{_NETWORK} == {number} oifname "{each.bridge}" ip saddr != {each.cidr} accept'
        for number, each in networks.items()
    ]
    return (
        chain("answers", [*answers, "drop"])
        + chain("entering", entering)
        + chain("delivery", [*delivery, f"{_NETWORK} == 0 oifname {_TUNNEL} accept", "drop"])
        + chain(
            "leaving",
            [hook("postrouting", 115), f"{_FORWARDED} ct direction original ct state new,established goto delivery"],
        )
        # A VM in a VPC may have an address of the host.
        + chain("to_host", [hook("input", -20), f"{_FORWARDED} drop"])
    )


def _use_table(mark: int) -> str:
    return f"meta mark set meta mark & {0xFFFFFFFF ^ (marks.VPC_MASK | marks.RETURN):#x} | {mark:#x}"


def _key(port: tuple[str, int]) -> str:
    return f"{port[0]} . {port[1]}"
