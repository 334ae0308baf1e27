"""The addresses, routes, neighbours and nftables rules of routed networks and VPCs. Pure.

VPCs may have the addresses of each other and of the host. So the host has no address in them. Each has a routing table
that a packet mark selects, and a zone in which its connections to the outside are tracked.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from girginosvm.core.host.network_types import (
    GATEWAY_MAC,
    LINK_GATEWAY,
    LINK_GATEWAY6,
    VXLAN_PORT,
    NetworkSpec,
    RoutingSpec,
)
from girginosvm.core.host.networks import eui64_address
from girginosvm.hypervisor.conntrack import masquerading
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

# The addresses for private networks (RFC 1918) and for those inside of providers (RFC 6598).
_PRIVATE: Final = "{ 10.0.0.0/8, 100.64.0.0/10, 172.16.0.0/12, 192.168.0.0/16 }"
_SKIP_FORWARDED: Final = f"ct mark & {marks.FORWARDED:#x} != 0 accept"  # the table of forwarded ports checks these


class Entry(NamedTuple):
    """An object of ip(8) or bridge(8), with the arguments that add or delete it."""

    kind: str
    arguments: str
    program: str = "ip"


def route(target: str, *, kind: str = "unicast", via: str = "", device: str = "", table: str = "main") -> Entry:
    """A route. Its metric keeps it apart from a route of the host to the same target."""
    next_hop = (f" via {via}" if via else "") + (f" dev {device}" if kind != "unreachable" else "")
    return Entry("route", f"{kind} {target}{next_hop} table {table} proto {marks.PROTOCOL} metric {marks.PROTOCOL}")


def address(text: str, device: str) -> Entry:
    """An address of the host, with its prefix length."""
    scope = " nodad" if ":" in text else " scope link" if text.startswith(f"{LINK_GATEWAY}/") else ""
    return Entry("address", f"{text} dev {device} metric {marks.PROTOCOL}{scope}")


def neighbour(target: str, device: str, mac: str = "") -> Entry:
    """A permanent neighbour. Without ``mac``: an address for which the host answers."""
    what = f"{target} lladdr {mac}" if mac else f"proxy {target}"
    return Entry("neighbour", f"{what} dev {device} protocol {marks.PROTOCOL}")


def rule(table: str, *, version: int = 4) -> Entry:
    """The rule that selects a table whose number is also its mark: for IPv4 that of a VPC or of the way back of a
    forwarded port, for IPv6 that of a relay."""
    mask, program = (marks.VPC_MASK, "ip") if version == 4 else (marks.RELAY_MASK, "ip -6")
    mask |= int(table) & marks.RETURN
    return Entry(
        "rule", f"pref {marks.PROTOCOL} fwmark {table}/{mask} table {table} protocol {marks.PROTOCOL}", program
    )


def tunnel(mac: str, device: str, node: str) -> Entry:
    """The node to which frames for a MAC address are sent."""
    return Entry("fdb", f"{mac} dev {device} dst {node} self", "bridge")


def entries_of(network: NetworkSpec, uplink: str, next_hops: Mapping[str, tuple[str, str]]) -> Iterator[Entry]:
    """All entries of a network. ``next_hops`` has gateway and device by the address of each other node."""
    if network.kind == "vpc":
        yield from _vpc_entries(network)
    elif network.kind == "routed":
        yield from _routed_entries(network, uplink, next_hops)
    elif network.kind == "nat":  # the driver of bridges has its IPv4
        yield from _gateways(network)
        yield from (route(cidr, device=network.bridge) for cidr in network.cidrs)


def _gateways(network: NetworkSpec) -> Iterator[Entry]:
    for gateway in network.gateways:
        if ":" in gateway:
            yield address(f"{LINK_GATEWAY6}/64", network.bridge)
        if gateway != LINK_GATEWAY6:
            yield address(str(ipaddress.ip_interface(gateway)), network.bridge)


def _routed_entries(network: NetworkSpec, uplink: str, next_hops: Mapping[str, tuple[str, str]]) -> Iterator[Entry]:
    yield from _gateways(network)
    # Packets for free addresses would go back to the provider. A prefix of IPv6 may be the host's own one too.
    targets = {cidr: route(cidr, kind="unreachable") for cidr in network.cidrs if not cidr.endswith("/64")}
    for endpoint in (*network.endpoints, *network.absent):
        via, device = next_hops.get(endpoint.node, ("", ""))
        for own in map(ipaddress.ip_interface, endpoint.addresses):
            target = str(own.network)
            targets.pop(target, None)
            if not endpoint.node:
                yield from _route_to_guest(own, endpoint.mac, network.bridge)
            elif via and (":" in via) == (own.version == 6):
                yield route(target, via=via, device=device)
            else:  # the other node answers there, but for one address of a prefix only
                yield route(str(ipaddress.ip_network(own.ip)), device=uplink)
                if own.network.num_addresses > 1:
                    yield route(target, via=str(own.ip), device=uplink)
    # Packets for absent guests end in the bridge, and the host does not answer for them.
    for endpoint in (each for each in network.endpoints if not each.node):
        yield from (neighbour(text.partition("/")[0], uplink) for text in endpoint.addresses)
    yield from targets.values()


def _route_to_guest(own: ipaddress.IPv4Interface | ipaddress.IPv6Interface, mac: str, bridge: str) -> Iterator[Entry]:
    """A prefix gets one next hop: on the link, each packet to an unused address would take an entry of the table of
    neighbours. The hop is permanent, so it does not matter which addresses the guest has configured."""
    next_hop = str(eui64_address("fe80::/64", mac)) if own.network.num_addresses > 1 else ""
    if next_hop:
        yield neighbour(next_hop, bridge, mac)
    yield route(str(own.network), via=next_hop, device=bridge)


def _vpc_entries(network: NetworkSpec) -> Iterator[Entry]:
    device, table = f"{marks.VXLAN_PREFIX}{network.number}", str(marks.VPC | network.number)
    for endpoint in network.endpoints:
        if endpoint.node:
            yield tunnel(endpoint.mac, device, endpoint.node)
            yield tunnel("00:00:00:00:00:00", device, endpoint.node)  # broadcasts
        elif network.gateways:
            yield from (neighbour(text, network.bridge, endpoint.mac) for text in endpoint.addresses if "." in text)
    for gateway in network.gateways:
        yield address(f"{LINK_GATEWAY}/32", network.bridge)
        yield rule(table)
        yield route(network.cidrs[0], device=network.bridge, table=table)
        yield route(f"{gateway}/32", kind="local", device=network.bridge, table=table)  # so the host answers ARP


def nftables_definitions(spec: RoutingSpec) -> dict[str, str]:
    """The contents of the table, by family."""
    translation, forwarding = [hook("postrouting", 100, "nat")], [hook("forward", -10)]
    for network in spec.networks:
        bridge = f'"{network.bridge}"'
        leaving = f"iifname {bridge} oifname != {bridge}"
        if network.kind == "routed":
            forwarding += [
                rule for family in ("ip", "ip6") for rule in masquerading.host_service_rules(leaving, family)
            ]
        elif network.kind == "nat":
            translation += masquerading.translation_rules(f"ip6 saddr {network.cidrs[0]} oifname != {bridge}")
            forwarding += masquerading.leaving_rules(leaving, "ip6")
            forwarding += masquerading.entering_rules(f"oifname {bridge} iifname != {bridge}")
    nat = "".join(
        chain(name, lines) for name, lines in (("nat6", translation), ("nat6_forward", forwarding)) if lines[1:]
    )
    vpcs = [network for network in spec.networks if network.kind == "vpc"]
    if not vpcs:
        tunnel_input = chain("input", [hook("input", -10), *_vxlan_rules(spec)])
        return {"inet": nat + (tunnel_input if spec.forwarding.ports and spec.nodes else ""), "arp": "", "bridge": ""}
    inet, arp = _vpc_gateway_chains([network for network in vpcs if network.gateways])
    # Each node is the gateway of its own VMs only.
    bridge = chain("input", [hook("input", -300), f'iifname "{marks.VXLAN_PREFIX}*" drop'])
    return {"inet": nat + _vpc_isolation_chains(spec, vpcs) + inet, "arp": arp, "bridge": bridge}


def _vxlan_rules(spec: RoutingSpec) -> list[str]:
    family, vxlan = "ip6" if ":" in spec.address else "ip", f"udp dport {VXLAN_PORT}"
    nodes = [node for node in spec.nodes if (":" in node) == (family == "ip6")]
    accepted = [f"{vxlan} {family} saddr {one_of(nodes)} {family} daddr {spec.address} accept"] if nodes else []
    return [*accepted, f"{vxlan} drop"]


def _vpc_isolation_chains(spec: RoutingSpec, vpcs: list[NetworkSpec]) -> str:
    bridges = one_of(f'"{network.bridge}"' for network in vpcs)
    from_vpc = f"iifname {bridges}"
    inside = ", ".join(f'"{network.bridge}" . "{network.bridge}"' for network in vpcs)
    to_host = [hook("input", -10), f"{from_vpc} ct status dnat icmp type echo-request accept", f"{from_vpc} drop"]
    forwarding = [
        hook("forward", -10),
        f"iifname . oifname {{ {inside} }} accept",  # br_netfilter shows bridged packets here
        _SKIP_FORWARDED,
        f"{from_vpc} meta mark & {marks.VPC:#x} == 0 drop",
        f"{from_vpc} ct state invalid drop",  # it would leave with its private address
        f"{from_vpc} ip daddr 169.254.0.0/16 drop",
        *_restriction_rules(spec, [network for network in vpcs if network.is_restricted]),
    ]
    # With br_netfilter, the rule of a NAT network with the same addresses would apply to bridged packets.
    no_nat = chain("inside", [hook("postrouting", 90, "nat"), f"oifname {bridges} snat ip to ip saddr"])
    return no_nat + chain("input", [*to_host, *_vxlan_rules(spec)]) + chain("forward", forwarding)


def _restriction_rules(spec: RoutingSpec, vpcs: list[NetworkSpec]) -> list[str]:
    """Return the last rules of the chain ``forward``. They cover IPv4, since nothing else leaves a VPC."""
    if not vpcs:
        return []
    leaving = "iifname " + one_of(f'"{network.bridge}"' for network in vpcs)
    # Guests use the name servers of their node, which often have private addresses.
    rules = [f"{leaving} meta l4proto {{ tcp, udp }} th dport 53 accept"]
    if nodes := [text for text in spec.closed_addresses if ":" not in text]:
        to_nodes = f"{leaving} ip daddr {one_of(nodes)}"
        rules += [f"{to_nodes} tcp dport {one_of(spec.open_ports)} accept"] if spec.open_ports else []
        rules.append(f"{to_nodes} drop")
    return [*rules, f"{leaving} ip daddr {_PRIVATE} drop"]


def _vpc_gateway_chains(vpcs: list[NetworkSpec]) -> tuple[str, str]:
    if not vpcs:
        return "", ""

    def by_bridge(flags: int) -> str:
        return "iifname map { " + ", ".join(f'"{vpc.bridge}" : {flags | vpc.number}' for vpc in vpcs) + " }"

    gateways = ", ".join(f'"{vpc.bridge}" . {vpc.gateways[0]}' for vpc in vpcs)
    to_gateway, is_vpc = f"meta nfproto ipv4 ether daddr {GATEWAY_MAC}", f"ct mark & {marks.VPC:#x} != 0"
    restore = f"{is_vpc} meta mark set ct mark"
    chains = {
        "zones": [hook("prerouting", -300), f"{to_gateway} ct original zone set {by_bridge(0)}"],
        "marks": [
            hook("prerouting", -150),
            _SKIP_FORWARDED,
            f"{to_gateway} ct mark set {by_bridge(marks.VPC)}",
            restore,
        ],
        "replies": [hook("output", -150, "route"), restore],
        "pings": [hook("prerouting", -100, "nat"), f"iifname . ip daddr {{ {gateways} }} dnat ip to {LINK_GATEWAY}"],
        "outside": [hook("postrouting", 100, "nat"), *masquerading.translation_rules(is_vpc)],
    }
    arp = chain("input", [hook("input", 0), f"meta mark set {by_bridge(marks.VPC)}"])
    return "".join(chain(name, lines) for name, lines in chains.items()), arp
