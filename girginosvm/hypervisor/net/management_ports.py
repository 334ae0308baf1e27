"""Blocks the management ports of all nodes for guests: the text of an nftables table (nft(8)).

Frames are checked where they enter, on the host of the guest. So it makes no difference whether they are routed (NAT)
or bridged to the network of the other nodes.
"""

from __future__ import annotations

import ipaddress
import re
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import VXLAN_PORT, ManagementEndpoints
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

TABLE: Final = "girginosvm_nodes"
# Raft, panel, center, portal; DRBD; migration and NBD; libvirt.
_TCP_RANGES: Final = ((1995, 1998), (7789, 7988), (49152, 49215), (16509, 16509), (16514, 16514))
# Without the range that the host's own UDP queries use as source ports (ip_local_port_range).
_UDP_RANGES: Final = (*(ports for ports in _TCP_RANGES if ports != (49152, 49215)), (VXLAN_PORT, VXLAN_PORT))

DEVICE: Final = re.compile(r"[A-Za-z0-9_.-]{1,15}")


def _port_set(ranges: tuple[tuple[int, int], ...], ports: tuple[int, ...] = ()) -> str:
    """Return an nft set of port ranges and single ports."""
    single = sorted({port for port in ports if not any(first <= port <= last for first, last in ranges)})
    texts = [str(first) if first == last else f"{first}-{last}" for first, last in ranges]
    return "{ " + ", ".join([*texts, *map(str, single)]) + " }"


BLOCKED_TCP_PORTS: Final = _port_set(_TCP_RANGES)
BLOCKED_UDP_PORTS: Final = _port_set(_UDP_RANGES)


def management_rules(management: ManagementEndpoints) -> str:
    """Return the chains. Raises HostError ``guard-invalid`` for text that is not a single token in a rule."""
    try:
        addresses = sorted(
            {ipaddress.ip_address(text) for text in management.addresses},
            key=lambda address: (address.version, address),
        )
    except ValueError as error:
        raise HostError("guard-invalid", f"cannot block the management ports: {error}") from error
    invalid = [name for name in management.taps if not DEVICE.fullmatch(name)]
    if invalid:
        raise HostError("guard-invalid", f"cannot block the management ports: invalid interface name {invalid[0]!r}")
    own = {version: [str(item) for item in addresses if item.version == version] for version in (4, 6)}
    taps = [f'"{name}"' for name in sorted(set(management.taps))]
    ports = _port_set(_TCP_RANGES, management.ports)
    closed = [
        # When a TCP header is fragmented, its flags may be in the second fragment, where no rule sees them (RFC 1858).
        "ip frag-off & 0x3fff != 0 ip protocol tcp drop",
        "frag nexthdr tcp drop",
        f"tcp dport {ports} tcp flags & (syn | ack) == syn drop",
        f"udp dport {BLOCKED_UDP_PORTS} drop",
    ]
    rules = [hook("prerouting", -290)]  # after the anti-spoofing rules
    rules += [f"iifname {one_of(taps)} meta mark set meta mark | {marks.GUEST:#x}"] if taps else []
    rules.append(f"meta mark & {marks.GUEST:#x} == 0 accept")
    rules += [f"{family} daddr {one_of(own[n])} jump closed" for family, n in (("ip", 4), ("ip6", 6)) if own[n]]
    rules.append("ip6 daddr fe80::/10 jump closed")  # a link-local address does not say which node has it
    return chain("closed", closed) + chain("prerouting", rules)
