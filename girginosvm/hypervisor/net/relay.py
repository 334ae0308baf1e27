"""The nftables rules and routes with which nodes pass packets for routed VMs on to each other. Pure.

The provider delivers a packet to one node, which relays it to the node of the VM. The answer leaves that node directly.
Two checks of a host would drop such packets: connection tracking, which sees one direction only, and the reverse path
filter, if the nodes reach each other by another card than the uplink.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from typing import Final

from girginosvm.core.host.network_types import RoutingSpec
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of
from girginosvm.hypervisor.net.routing_entries import Entry, route, rule

_FAMILIES: Final = {4: "ip", 6: "ip6"}
_AFTER_FIREWALLD: Final = 20


def cluster_devices(uplink: str, next_hops: Mapping[str, tuple[str, str]]) -> list[str]:
    """Return the devices towards other nodes, except the uplink."""
    return sorted({device for _, device in next_hops.values()} - {uplink})


def chains(spec: RoutingSpec, uplink: str, devices: list[str]) -> str:
    """Return the definitions for the family inet. ``devices`` are the ``cluster_devices``."""
    return _untracked_chain(spec, [uplink, *devices]) + _reverse_path_chains(spec, devices)


def bridge_chains(spec: RoutingSpec) -> str:
    """Return the definitions for the family bridge. If the uplink is a bridge, that tracks a packet first."""
    rules = _untracked_rules(spec, 'meta pkttype host iifname != "gvm*"')
    return chain("relayed", [hook("prerouting", -270), *rules]) if rules else ""


def entries(spec: RoutingSpec, devices: list[str]) -> Iterator[Entry]:
    """Yield a routing table for each of the ``cluster_devices``, in which all of IPv6 is behind that device."""
    for device, mark in _device_marks(spec, devices).items():
        yield rule(str(mark), version=6)
        yield route("::/0", device=device, table=str(mark))


def _untracked_chain(spec: RoutingSpec, devices: list[str]) -> str:
    rules = _untracked_rules(spec, f"iifname {one_of(map(_quoted, filter(None, devices)))}")
    return chain("relayed", [hook("prerouting", -300), *rules]) if rules and any(devices) else ""


def _untracked_rules(spec: RoutingSpec, from_outside: str) -> list[str]:
    """The node of the VM sees both directions, and applies its firewall. Packets of this node's guests stay tracked,
    for their own firewalls and for NAT."""
    return [
        f"{from_outside} meta mark & {marks.GUEST:#x} == 0 {family} daddr {one_of(prefixes)} notrack"
        for version, family in _FAMILIES.items()
        if (prefixes := _prefixes(spec, version, only_remote=True))
    ]


def _reverse_path_chains(spec: RoutingSpec, devices: list[str]) -> str:
    """firewalld's filter for IPv6 has no setting for one device, but it looks the way back up with the packet's mark.
    So the mark selects the table of the device during that check, and is removed before the packet is routed."""
    prefixes, device_marks = _prefixes(spec, 6, only_remote=False), _device_marks(spec, devices)
    if not prefixes or not device_marks:
        return ""
    matches = {f'iifname "{name}" ip6 daddr {one_of(prefixes)}': mark for name, mark in device_marks.items()}
    marking = [f"{match} meta mark set meta mark | {mark:#x}" for match, mark in matches.items()]
    clearing = [f"{match} meta mark set meta mark & {0xFFFFFFFF ^ marks.RELAY_MASK:#x}" for match in matches]
    return "".join(  # its setting IPv6_rpfilter chooses the hook
        chain(f"relay_{name}_mark", [hook(name, 0), *marking])
        + chain(f"relay_{name}_clear", [hook(name, _AFTER_FIREWALLD), *clearing])
        for name in ("prerouting", "forward")
    )


def _device_marks(spec: RoutingSpec, devices: list[str]) -> dict[str, int]:
    """IPv6 is relayed over these devices only if the nodes have IPv6 addresses."""
    return dict(zip(devices, marks.RELAY, strict=False)) if ":" in spec.address else {}


def _prefixes(spec: RoutingSpec, version: int, *, only_remote: bool) -> list[str]:
    return [
        str(ipaddress.ip_interface(text).network)
        for network in spec.networks
        if network.kind == "routed"
        for endpoint in network.endpoints
        if endpoint.node or not only_remote
        for text in endpoint.addresses
        if (":" in text) == (version == 6)
    ]


def _quoted(name: str) -> str:
    return f'"{name}"'
