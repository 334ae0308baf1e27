"""The nftables rules of the firewalls of VMs. Pure.

They see only frames that the anti-spoofing rules have accepted, so no rule can allow a spoofed one.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.host.network_types import Direction, FirewallSpec, InterfaceFilter
from girginosvm.hypervisor.net.rule_matches import address_lists, matches_of
from girginosvm.hypervisor.net.shared_rules import Section, SharedRules, is_shared, sections_of
from girginosvm.hypervisor.net.tracking_rules import Tracking, established_match

_DHCP: Final = {"in": ((67, 68), (547, 546)), "out": ((68, 67), (546, 547))}


def rules_of(spec: InterfaceFilter, firewall: FirewallSpec, direction: Direction, shared: SharedRules) -> list[str]:
    """Return the rules of one direction. The comment of a rule with a counter is its position in the firewall."""
    lines = ["jump always_trunk" if spec.link.vlans else "jump always"]
    if not spec.addresses:
        lines += [f"udp sport {source} udp dport {target} accept" for source, target in _DHCP[direction]]
    if firewall.adopts_connections:
        lines.append("tcp flags & (syn | ack) == ack accept")
    for start, section in sections_of(firewall):
        lines += shared.jump(section, direction) if is_shared(section) else _own_rules(section, start, direction)
    return lines


def _own_rules(section: Section, start: int, direction: Direction) -> list[str]:
    return [
        f'{match} counter {rule.action} comment "{position}"'.strip()
        for position, rule in enumerate(section, start)
        if rule.direction == direction
        for match in matches_of(rule, address_lists(rule.remote), {})
    ]


def always_accepted(tracking: Tracking, *, is_trunk: bool = False) -> list[str]:
    """Return the rules that come first in every firewall. That of a trunk looks at the protocol behind the tag."""
    protocol = "meta protocol" if is_trunk else "ether type"
    return [
        *(f"{established_match(tracking)} {protocol} {name} accept" for name in ("ip", "ip6")),
        # No rule below is about these packets. A stream of UDP without answers comes here with each one.
        f"{protocol} ip ip frag-off & 0x1fff == 0 return",
        f"{protocol} ip6 ip6 nexthdr udp return",
        f"{protocol} {{ arp, 0x8035 }} accept",
        f"{protocol} != {{ ip, ip6 }} drop",
        "icmpv6 type 133-136 ip6 hoplimit 255 accept",  # neighbour discovery
        "icmpv6 type { 130-132, 143 } ip6 hoplimit 1 accept",  # multicast listeners, which it needs
        # The host has reassembled a routed packet, and split it again. Its first fragment decides.
        "ip frag-off & 0x1fff != 0 accept",
        "frag frag-off != 0 accept",
    ]
