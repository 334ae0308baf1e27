"""The nftables rules of the firewalls of VMs. Pure.

They see only frames that the anti-spoofing rules have accepted, so no rule can allow a spoofed one.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.host.network_types import Direction, FirewallSpec, InterfaceFilter, PacketRule
from girginosvm.core.host.networks import parse_prefix
from girginosvm.hypervisor.net.nftables import one_of
from girginosvm.hypervisor.net.tracking_rules import Tracking, established_match

_ICMP: Final = ("icmp", "ipv6-icmp")
_DHCP: Final = {"in": ((67, 68), (547, 546)), "out": ((68, 67), (546, 547))}


def rules_of(spec: InterfaceFilter, firewall: FirewallSpec, direction: Direction) -> list[str]:
    """Return the rules of one direction. The comment of a rule with a counter is its position in the firewall."""
    lines = ["jump always"]
    if not spec.addresses:
        lines += [f"udp sport {source} udp dport {target} accept" for source, target in _DHCP[direction]]
    if firewall.adopts_connections:
        lines.append("tcp flags & (syn | ack) == ack accept")
    for position, rule in enumerate(firewall.rules):
        if rule.direction == direction:
            lines += [f'{match} counter {rule.action} comment "{position}"'.strip() for match in _matches(rule)]
    return lines


def _matches(rule: PacketRule) -> list[str]:
    ports = [str(first) if first == last else f"{first}-{last}" for first, last in rule.ports]
    if ports:  # a few rules are faster to install than a set
        services = [f"{rule.protocol} dport {port}" for port in (ports if len(ports) <= 4 else [one_of(ports)])]
    elif rule.protocol == "any":
        services = [""]
    else:
        services = [f"meta l4proto {name}" for name in (_ICMP if rule.protocol == "icmp" else (rule.protocol,))]
    if rule.remote is None:
        return services
    side, prefixes = "saddr" if rule.direction == "in" else "daddr", [parse_prefix(text) for text in rule.remote]
    return [
        f"{family} {side} {one_of(remote)} {service}"
        for family, version in (("ip", 4), ("ip6", 6))
        if (remote := [prefix for prefix in prefixes if prefix.version == version])
        for service in services
    ]


def always_accepted(tracking: Tracking) -> list[str]:
    """Return the rules that come first in every firewall."""
    return [
        "ether type { arp, 0x8035 } accept",
        "ether type != { ip, ip6 } drop",
        f"{established_match(tracking)} accept",
        "icmpv6 type 133-136 ip6 hoplimit 255 accept",  # neighbour discovery
        "icmpv6 type { 130-132, 143 } ip6 hoplimit 1 accept",  # multicast listeners, which it needs
        # The host has reassembled a routed packet, and split it again. Its first fragment decides.
        "ip frag-off & 0x1fff != 0 accept",
        "frag frag-off != 0 accept",
    ]
