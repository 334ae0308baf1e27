"""Closes the management ports of all nodes for guests, and the ports between nodes for everybody but the members: the
text of two nftables tables (nft(8)).

Frames of guests are checked where they enter, on the host of the guest. So it makes no difference whether they are
routed (NAT) or bridged to the network of the other nodes.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import LINK_GATEWAY, VXLAN_PORT, ManagementEndpoints
from girginosvm.core.host.networks import parse_address
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

TABLE: Final = "girginosvm_nodes"
# Raft, panel, center; DRBD; migration and NBD; libvirt. The tenant portal is open for guests, as for the internet.
_TCP_RANGES: Final = ((1995, 1997), (7789, 7988), (49152, 49215), (16509, 16509), (16514, 16514))
# Without the range that the host's own UDP queries use as source ports (ip_local_port_range).
_UDP_RANGES: Final = (*(ports for ports in _TCP_RANGES if ports != (49152, 49215)), (VXLAN_PORT, VXLAN_PORT))
_BETWEEN_NODES: Final = ((7789, 7988), (49152, 49215))  # DRBD, migration
HAS_API_ACCESS: Final = f"meta mark & {marks.API_ACCESS:#x} != 0"
_OPENS_CONNECTION: Final = "tcp flags & (syn | ack) == syn"
# The Raft port is closed while it is in this set. An agent that does not run learns of no new member, so it expires.
_CLOSED_RAFT: Final = "closed_raft"
RAFT_CLOSED_S: Final = 60
# Up to this number, comparing a packet with each address is faster than a lookup in a set.
_MAX_COMPARED_ADDRESSES: Final = 16

DEVICE: Final = re.compile(r"[A-Za-z0-9_.-]{1,15}")


def _port_set(ranges: tuple[tuple[int, int], ...], ports: tuple[int, ...] = ()) -> str:
    """Return an nft set of port ranges and single ports."""
    single = sorted({port for port in ports if not any(first <= port <= last for first, last in ranges)})
    texts = [str(first) if first == last else f"{first}-{last}" for first, last in ranges]
    return "{ " + ", ".join([*texts, *map(str, single)]) + " }"


BLOCKED_TCP_PORTS: Final = _port_set(_TCP_RANGES)
BLOCKED_UDP_PORTS: Final = _port_set(_UDP_RANGES)


def management_rules(management: ManagementEndpoints) -> str:
    """Return the chains of the family bridge. Raises HostError ``guard-invalid`` unless the text is a single token."""
    invalid = [name for name in (*management.taps, *management.api_taps) if not DEVICE.fullmatch(name)]
    if invalid:
        raise HostError("guard-invalid", f"cannot block the management ports: invalid interface name {invalid[0]!r}")
    taps, api_taps = ([f'"{name}"' for name in sorted(set(names))] for names in (management.taps, management.api_taps))
    closed = [
        # When a TCP header is fragmented, its flags may be in the second fragment, where no rule sees them (RFC 1858).
        "ip frag-off & 0x3fff != 0 ip protocol tcp drop",
        "frag nexthdr tcp drop",
        *_closed_for_guests(management),
    ]
    rules = [hook("prerouting", -290)]  # after the anti-spoofing rules
    rules += [f"iifname {one_of(taps)} meta mark set meta mark | {marks.GUEST:#x}"] if taps else []
    rules.append(f"meta mark & {marks.GUEST:#x} == 0 accept")
    if api_taps:
        rules.append(f"meta mark set meta mark & {0xFFFFFFFF ^ marks.API_ACCESS:#x}")  # another program may use the bit
        rules.append(f"iifname {one_of(api_taps)} meta mark set meta mark | {marks.API_ACCESS:#x}")
    known = (*management.addresses, LINK_GATEWAY)
    addresses = _by_family(known)
    ipv4 = sorted({each for each in map(parse_address, known) if isinstance(each, ipaddress.IPv4Address)}, key=int)
    if len(ipv4) <= _MAX_COMPARED_ADDRESSES:
        rules.append("".join(f"ip daddr != {each} " for each in ipv4) + "accept")
    rules += [f"{family} daddr {listed} jump closed" for family, listed in addresses.items()]
    rules.append("ip6 daddr fe80::/10 jump closed")  # a link-local address does not say which node has it
    return chain("closed", closed) + chain("prerouting", rules)


def host_rules(management: ManagementEndpoints) -> str:
    """Return the definitions of the family inet, for packets to this host at any of its addresses."""
    rules = [hook("input", -10), 'iifname "lo" accept']
    rules += [f"meta mark & {marks.GUEST:#x} != 0 {rule}" for rule in _closed_for_guests(management)]
    chains = ""
    if management.raft_port:
        # The destination counts too: guests behind NAT have the address of a node, and are blocked at known ones only.
        members = _by_family(management.addresses).items()
        accepted = [f"{family} saddr {listed} {family} daddr {listed} accept" for family, listed in members]
        chains = chain("members_only", [*accepted, "drop"])
        rules += [
            f"{_OPENS_CONNECTION} tcp dport {_port_set(_BETWEEN_NODES)} goto members_only",
            f"{_OPENS_CONNECTION} tcp dport @{_CLOSED_RAFT} goto members_only",
            f"udp dport {management.raft_port} goto members_only",
        ]
    return f"  set {_CLOSED_RAFT} {{ type inet_service; flags timeout; }}\n" + chains + chain("input", rules)


def close_raft(port: int) -> str:
    """Return the commands that close the Raft port for ``RAFT_CLOSED_S`` from now on. The port 0 opens it."""
    element = f"add element inet {TABLE} {_CLOSED_RAFT} {{ {port} timeout {RAFT_CLOSED_S}s }}\n" if port else ""
    return f"flush set inet {TABLE} {_CLOSED_RAFT}\n{element}"


def _closed_for_guests(management: ManagementEndpoints) -> list[str]:
    to_api = f"{HAS_API_ACCESS} tcp dport {_port_set((), management.api_ports)} accept"
    return [
        *([to_api] if management.api_taps and management.api_ports else []),
        f"tcp dport {_port_set(_TCP_RANGES, management.ports)} {_OPENS_CONNECTION} drop",
        f"udp dport {_port_set(_UDP_RANGES, management.ports)} drop",
    ]


def _by_family(texts: tuple[str, ...]) -> dict[str, str]:
    """Return the addresses of ``ip`` and of ``ip6`` as nft reads them, as far as there are any."""
    try:
        addresses = {parse_address(text) for text in texts}
    except ValueError as error:
        raise HostError("guard-invalid", f"cannot block the management ports: {error}") from error
    return {
        family: one_of(listed)
        for family, version in (("ip", 4), ("ip6", 6))
        if (listed := sorted((address for address in addresses if address.version == version), key=int))
    }
