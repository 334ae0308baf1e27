"""The nftables rules that limit the connections of each guest, and keep all others out of its reach. Pure.

The zones of bridges with a firewall are set before these rules, together with the firewalls (``net/tracking_rules``).
Rules that need a packet's connection are written for the family bridge only if the node has a firewall, because they
make the kernel track the frames of all bridges.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from girginosvm.core.host.connection_types import TrackedInterface, TrackingSpec
from girginosvm.hypervisor.conntrack import node_ports
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

TABLE: Final = "girginosvm_connections"
# A guest does not choose how many connections are opened to it, so it may have more of these.
INCOMING_FACTOR: Final = 4
# Guests behind NAT share the ports of their node. With the default limit, one can take about half of them.
_TRANSLATED_DIVISOR: Final = 4
# The kernel checks all connections of a counter for each new one. So each guest has many counters with a small share.
_CONNECTIONS_PER_COUNTER: Final = 128
_FROM_GUEST: Final = f"meta mark & {marks.GUEST:#x} != 0"
_NEW: Final = "ct status & confirmed == 0 ct state new"  # UDP without answers stays new
_DROP_ENDED: Final = f"ct mark & {marks.ENDED:#x} != 0 meta l4proto tcp drop"
_SOLICITATIONS: Final = (
    "  set solicitations { type ether_addr; flags dynamic, timeout; timeout 1m; size 65535; }\n"
    # The host makes a neighbour entry for the sender of each, and a guest may have all addresses of a /64.
    + chain(
        "to_host",
        [
            hook("input", 0),
            'iifname "gvm*" icmpv6 type 133-135 '
            "update @solicitations { ether saddr limit rate over 50/second burst 500 packets } drop",
        ],
    )
)


def definitions(spec: TrackingSpec, *, tracks_on_bridges: bool) -> dict[str, str]:
    """Return the contents of the table, by family. ``tracks_on_bridges``: the kernel has nf_conntrack_bridge."""
    nics = spec.interfaces
    # br_netfilter shows the packets inside bridges to inet. ``notrack`` skips those with a zone.
    untracked = [f"meta mark & {marks.BRIDGED:#x} != 0 iifname {_bridges(nics)} notrack accept"] if nics else []
    inet = node_ports.inet_definitions(spec, untracked)
    bridge = node_ports.bridge_definitions(spec, marks_bridged=bool(nics) and not tracks_on_bridges)
    if nics:
        inet += _inet_chains(spec)
        bridge += _SOLICITATIONS + _flood_chain(nics)
        if tracks_on_bridges and any(nic.has_firewall for nic in nics):
            bridge += _native_chains(spec)
    return {"inet": inet, "bridge": bridge}


def _inet_chains(spec: TrackingSpec) -> str:
    """With br_netfilter, these chains also see the packets inside bridges."""
    nics, limit = spec.interfaces, spec.max_connections
    text = "".join(chain(f"ended_{name}", [hook(name, -160), _DROP_ENDED]) for name in ("prerouting", "output"))
    if not limit:
        return text
    # The mark of a VPC replaces that of its guests.
    own = f"{_NEW} meta mark & {marks.GUEST | marks.VPC:#x} != 0 ether saddr {_macs(nics)}"
    translated = max(limit // _TRANSLATED_DIVISOR, 1)
    return (
        text
        + connection_limit("opened", hook("prerouting", -90), own, "ether saddr", limit)
        + connection_limit("translated", hook("postrouting", 110), f"{own} ct status snat", "ether saddr", translated)
        + _incoming_limits(nics, limit * INCOMING_FACTOR)
    )


def _incoming_limits(nics: tuple[TrackedInterface, ...], limit: int) -> str:
    """They come after the firewalls of routed VMs, so that a dropped packet does not count.

    Connections into a VPC are left out: a tenant can give its VM there the address of a VM behind NAT."""
    vpcs = [nic for nic in nics if nic.kind == "vpc"]
    new = {"ipv4": f"{_NEW} oifname != {_bridges(vpcs)}"} if vpcs else {}
    routed = [text for nic in nics if nic.is_here and nic.kind in ("routed", "nat") for text in nic.addresses]
    keys = {
        "ipv4": ("ip daddr", [text for text in routed if ":" not in text]),
        "ipv6": ("ip6 daddr", [text for text in routed if ":" in text and "/" not in text]),
        "prefix": ("ip6 daddr & ffff:ffff:ffff:ffff::", [text.partition("/")[0] for text in routed if "/" in text]),
        "bridged": ("ether daddr", [nic.mac for nic in nics]),
    }
    return "".join(
        connection_limit(
            f"accepted_{name}", hook("forward", 30), f"{new.get(name, _NEW)} {key} {one_of(values)}", key, limit
        )
        for name, (key, values) in keys.items()
        if values
    )


def _native_chains(spec: TrackingSpec) -> str:
    """The bridge tracks a packet before IP sees it, so a packet for the gateway of a VPC needs its zone here."""
    nics, limit = spec.interfaces, spec.max_connections
    zones = [
        hook("prerouting", -275),
        f"meta pkttype != host meta ibrname {_bridges(nics)} notrack",
        f"meta pkttype != host {_FROM_GUEST} notrack",  # adopted VMs, on any bridge
    ]
    if vpcs := sorted({f'"{nic.bridge}" : {nic.zone}' for nic in nics if nic.kind == "vpc"}):
        zones.append(f"meta pkttype host ct original zone set meta ibrname map {{ {', '.join(vpcs)} }}")
    text = chain("zones", zones) + chain("ended", [hook("prerouting", -160), _DROP_ENDED])
    if not limit:
        return text
    opened, accepted = f'{_NEW} meta pkttype != host iifname "gvm*"', f'{_NEW} meta pkttype other oifname "gvm*"'
    return (  # both after the firewalls
        text
        + connection_limit("opened", hook("prerouting", 110), opened, "iifname", limit)
        + connection_limit("accepted", hook("postrouting", -190), accepted, "oifname", limit * INCOMING_FACTOR)
    )


def _flood_chain(nics: tuple[TrackedInterface, ...]) -> str:
    """The host sends to a routed prefix without asking for its guest. While that is silent or off, the bridge would
    flood these frames to all other guests."""
    owners = [nic for nic in nics if any("/" in text for text in nic.addresses)]
    ports = ", ".join(f'{nic.mac} . "{nic.tap}"' for nic in owners)
    rule = f"ether daddr {_macs(owners)} ether daddr . oifname != {{ {ports} }} drop" if owners else ""
    return chain("from_host", [hook("output", 0), rule]) if owners else ""


def connection_limit(
    name: str, base: str, match: str, key: str, limit: int, groups: Iterable[tuple[str, str]] = ()
) -> str:
    """Return a set and a chain that drop the packets of ``match`` once their ``key`` has about ``limit`` connections.

    A set keeps its counters when the rules are written again. Each has its limit, so the name of the set has it too.
    Each of ``groups`` is a further condition, and the key with which its packets are counted instead."""
    counters = max(limit // _CONNECTIONS_PER_COUNTER, 1)
    counted = f"{name}_{limit}"
    kind = f"{key.partition(' &')[0]} . numgen random mod {counters}"

    def drop_beyond_limit(value: str) -> str:
        return f"add @{counted} {{ {value} . numgen random mod {counters} ct count over {limit // counters} }} drop"

    text = f"  set {counted} {{ typeof {kind}; flags dynamic; size 4194304; }}\n"
    rules = [rule for test, value in groups for rule in (f"{test} {drop_beyond_limit(value)}", f"{test} accept")]
    if not rules:
        return text + chain(name, [base, f"{match} {drop_beyond_limit(key)}"])
    by_group = chain(f"{name}_groups", [*rules, drop_beyond_limit(key)])
    return text + by_group + chain(name, [base, f"{match} goto {name}_groups"])


def _bridges(nics: Iterable[TrackedInterface]) -> str:
    return one_of(f'"{nic.bridge}"' for nic in nics)


def _macs(nics: Iterable[TrackedInterface]) -> str:
    return one_of(nic.mac for nic in nics)
