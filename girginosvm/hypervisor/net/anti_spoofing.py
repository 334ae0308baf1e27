"""The nftables rules that keep a guest from using another's addresses, and from acting as router or DHCP server. Pure.

``ether type`` is that of the frame, so a frame with a VLAN tag is accepted only by ``link_rules``.
``@th,OFFSET,LENGTH`` are bits of the transport header.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Sequence
from ipaddress import IPv4Network, IPv6Network
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import InterfaceFilter
from girginosvm.core.host.networks import eui64_address, parse_prefix
from girginosvm.hypervisor.dhcp.rules import request_rules
from girginosvm.hypervisor.net import link_rules

_TAP: Final = re.compile(r"gvm[A-Za-z0-9_]{1,12}")
_MAC: Final = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
_NEIGHBOUR_DISCOVERY: Final = "ether type ip6 icmpv6 type 135-136"
# The mask leaves out the destination ports 64 to 71, or 546 and 547. `th dport !=` would not do: nft 1.0.6 joins it
# with `th sport !=` into one comparison, which is true if either port differs.
_NOT_DHCP: Final = "th sport != 67 @th,0,32 & 0xfff8 != 64"
_NOT_DHCP6: Final = "th sport != 547 @th,0,32 & 0xfffe != 546"
SHARED_CHAINS: Final = {
    "ordinary_ipv6": ["ip6 nexthdr tcp accept", f"ip6 nexthdr udp {_NOT_DHCP6} accept"],
    # What no guest may send.
    "all_arp": ["@nh,0,48 != 0x000108000604 drop"],  # with other sizes, the addresses would be elsewhere
    # DHCP servers, from whatever port they send: clients check only their own.
    "all_ipv4": ["udp sport 67 drop", "udp dport 68 drop", "udp dport 67 ip frag-off & 0x3fff != 0 drop"],
    "all_ipv6": [
        "icmpv6 type { nd-router-advert, nd-redirect } drop",
        # Fragments of the same, whose type no rule can see. Neighbour discovery is never fragmented (RFC 6980), and the
        # first fragment holds all headers (RFC 7112). 0, 43, 60: options and routing; 44: nested fragments.
        "frag nexthdr { 0, 43, 44, 58, 60 } drop",
        "udp sport 547 drop",
        "udp dport 546 drop",
    ],
    "assigned_ipv6": [
        "icmpv6 type 135-136 ip6 length > 32 drop",  # only the first option is checked
        "ip6 saddr :: icmpv6 type { nd-neighbor-solicit, nd-router-solicit, mld-listener-report, 143 } accept",
    ],
    "all_frames": ["ether type vmap { ip : jump all_ipv4, ip6 : jump all_ipv6, arp : jump all_arp }"],
}


def rules_of(spec: InterfaceFilter) -> list[str]:
    """Return the rules for frames from one tap. Raises HostError ``guard-invalid`` unless text is a single token."""
    if not _TAP.fullmatch(spec.tap) or not _MAC.fullmatch(spec.mac):
        detail = f"cannot create an anti-spoofing filter for {spec.tap!r} with MAC address {spec.mac!r}"
        raise HostError("guard-invalid", detail)
    try:
        prefixes = [parse_prefix(address) for address in spec.addresses]
    except ValueError as error:
        raise HostError("guard-invalid", f"cannot create the anti-spoofing filter of {spec.tap}: {error}") from error
    mac, arp = f"0x{spec.mac.replace(':', '')}", f"ether type arp arp saddr ether {spec.mac}"
    rules = [
        *(_shortcuts(spec.mac, prefixes) if spec.link.is_connected else ()),
        f"ether saddr != {spec.mac} drop",
        "jump all_frames",
        *link_rules.from_guest(spec.link),
        f"ether type ip udp dport 67 @th,288,48 != {mac} drop",  # a DHCP request for another client (RFC 2131, 2)
        *request_rules(spec),
    ]
    if not prefixes:
        rules += ["ether type ip accept", "ether type ip6 accept", f"{arp} accept"]
    if ipv4 := [prefix for prefix in prefixes if isinstance(prefix, ipaddress.IPv4Network)]:
        rules += [f"ether type ip ip saddr {prefix} accept" for prefix in ipv4]
        rules += [f"{arp} arp saddr ip {prefix} accept" for prefix in ipv4]
        # A guest that sees a probe for its address while it probes itself gives the address up (RFC 5227, 2.1.1).
        rules += [f"{arp} arp saddr ip 0.0.0.0 arp daddr ip {prefix} accept" for prefix in ipv4]
        rules.append("ether type ip ip saddr 0.0.0.0 ip daddr 255.255.255.255 udp sport 68 udp dport 67 accept")
    if ipv6 := [prefix for prefix in prefixes if isinstance(prefix, ipaddress.IPv6Network)]:
        rules += _ipv6_rules(mac, [*ipv6, ipaddress.IPv6Network(eui64_address("fe80::/64", spec.mac))])
    # With a reverse ARP request, QEMU tells the switches where a VM is after its migration.
    return [*rules, f"ether type 0x8035 @nh,48,16 3 @nh,64,48 {mac} accept", "drop"]


def _shortcuts(mac: str, prefixes: Sequence[IPv4Network | IPv6Network]) -> list[str]:
    """Return rules that accept most packets early (ADR 0156). They must match nothing that a later rule drops."""
    ipv4 = [f" ip saddr {prefix}" for prefix in prefixes if isinstance(prefix, IPv4Network)] if prefixes else [""]
    ipv6 = [f" ip6 saddr {prefix}" for prefix in prefixes if isinstance(prefix, IPv6Network)] if prefixes else [""]
    return [
        *(f"ether saddr {mac} ether type ip{source} {_NOT_DHCP} accept" for source in ipv4),
        *(f"ether saddr {mac} ether type ip6{source} jump ordinary_ipv6" for source in ipv6),
    ]


def _ipv6_rules(mac: str, prefixes: list[ipaddress.IPv6Network]) -> list[str]:
    other_target = " ".join(
        f"@th,64,{prefix.prefixlen} != {int(prefix.network_address) >> 128 - prefix.prefixlen:#x}"
        for prefix in prefixes
    )
    return [
        f"ether type ip6 icmpv6 type nd-neighbor-advert {other_target} drop",
        f"ether type ip6 ip6 saddr :: icmpv6 type nd-neighbor-solicit {other_target} drop",  # RFC 4862, 5.4.3
        f"{_NEIGHBOUR_DISCOVERY} @th,192,8 1-2 @th,208,48 != {mac} drop",  # the option with a MAC address
        "ether type ip6 jump assigned_ipv6",
        *(f"ether type ip6 ip6 saddr {prefix} accept" for prefix in prefixes),
    ]
