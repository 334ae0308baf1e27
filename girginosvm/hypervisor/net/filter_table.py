"""The table with the filters of all taps, and the nft commands that change it. Pure.

Verdict maps find the chains of a tap by its name, so the cost of a frame does not grow with the number of VMs. All
frames of a tap ``gvm*`` without a chain are dropped. Chains and entries of maps that stay are never deleted and added
again: a lookup in progress could find neither, and a frame would be lost or pass.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from girginosvm.core.host.network_types import InterfaceFilter
from girginosvm.hypervisor.net import anti_spoofing, firewall_rules, link_rules, marks, shared_rules, tracking_rules
from girginosvm.hypervisor.net.management_ports import BLOCKED_TCP_PORTS, BLOCKED_UDP_PORTS, HAS_API_ACCESS
from girginosvm.hypervisor.net.nftables import chain, hook, replace_rules
from girginosvm.hypervisor.net.tracking_rules import Tracking

NAME: Final = "girginosvm"
TABLE: Final = f"bridge {NAME}"
MAPS: Final = ("taps", "firewalls_in", "firewalls_out")
_FROM_GUEST: Final = f"meta mark & {marks.GUEST:#x} != 0"
_CHAINS: Final = anti_spoofing.SHARED_CHAINS | {
    "guests": ["iifname vmap @taps", "drop"],
    "prerouting": [hook("prerouting", -300), f'iifname "gvm*" meta mark set meta mark | {marks.GUEST:#x} jump guests'],
    "input": [
        hook("input", -300),
        # Frames to the bridge itself (IEEE 802.1Q, 8.6.3) skip prerouting. Guests take no part in spanning trees.
        'iifname "gvm*" ether daddr 01:80:c2:00:00:00-01:80:c2:00:00:0f drop',
    ],
}
# A tap that was taken out of its bridge is an interface of the host, and the filters of bridges do not see its frames.
_OUTSIDE_BRIDGE: Final = (hook("prerouting", -450), 'iifname "gvm*" meta iifkind != "bridge" drop')
# For packets to the host itself. Only new connections: the host's own ones use such ports too.
_HOST_INPUT: Final = (
    hook("input", -10),
    f"{HAS_API_ACCESS} tcp dport 1996-1997 accept",  # the table of management ports decides
    f"{_FROM_GUEST} tcp dport {BLOCKED_TCP_PORTS} tcp flags & (syn | ack) == syn drop",
    f"{_FROM_GUEST} udp dport {BLOCKED_UDP_PORTS} drop",
)


class FilterTable(msgspec.Struct):
    """The table, or a part of it. ``jumps`` has the chain by map and tap. ``inet``: definitions in that family."""

    chains: dict[str, list[str]] = {}
    jumps: dict[tuple[str, str], str] = {}
    inet: str = ""


def build(
    filters: Iterable[InterfaceFilter],
    all_filters: Sequence[InterfaceFilter],
    tracking: Tracking,
    shared: shared_rules.SharedRules,
) -> FilterTable:
    """Return the chains of these filters, with the common ones. ``all_filters`` are those of all taps."""
    firewalls = [spec.firewall for spec in all_filters if spec.firewall is not None]
    common, inet = tracking_rules.zone_chains(firewalls, tracking)
    common["always"] = firewall_rules.always_accepted(tracking) if firewalls else []
    common["always_trunk"] = firewall_rules.always_accepted(tracking, is_trunk=True) if firewalls else []
    table = FilterTable(
        _CHAINS | shared_rules.VERDICT_CHAINS | common | _firewall_hooks(all_filters, tracking),
        inet=chain("loose_taps", _OUTSIDE_BRIDGE) + chain("input", _HOST_INPUT) + inet,
    )
    for spec in filters:
        chains = {("taps", f"tap_{spec.tap}"): anti_spoofing.rules_of(spec)}
        incoming = link_rules.to_guest(spec.link)
        if spec.firewall is not None:
            incoming += firewall_rules.rules_of(spec, spec.firewall, "in", shared)
            chains["firewalls_out", f"out_{spec.tap}"] = firewall_rules.rules_of(spec, spec.firewall, "out", shared)
        if incoming:
            chains["firewalls_in", f"in_{spec.tap}"] = [*incoming, "accept"] if spec.link.vlans else incoming
        for (map_name, name), lines in chains.items():
            table.chains[name], table.jumps[map_name, spec.tap] = lines, name
    return table


def _firewall_hooks(filters: Sequence[InterfaceFilter], tracking: Tracking) -> dict[str, list[str]]:
    """Return the chains that lead to the firewalls, after connection tracking and before it confirms a connection.

    Every firewall accepts the packets of known connections, so those need no lookup of their tap (ADR 0156)."""
    chains, to_vms = {}, [hook("postrouting", -200)]
    are_connected = all(spec.link.is_connected for spec in filters)
    if has_firewall := any(spec.firewall for spec in filters):
        established = tracking_rules.established_match(tracking)
        chains["from_vms"] = [hook("prerouting", 100), f"{established} accept", "iifname vmap @firewalls_out"]
        if are_connected:
            to_vms += [f"{established} ether type {untagged} accept" for untagged in ("ip", "ip6")]
    if has_firewall or any(link_rules.to_guest(spec.link) for spec in filters):
        to_vms.append("oifname vmap @firewalls_in")
    return chains | {"to_vms": [*to_vms, f'{link_rules.IS_TAGGED} oifname "gvm*" drop']}


def script(before: FilterTable, after: FilterTable, *, rewritten: Iterable[str] = ()) -> str:
    """Return the commands that change one into the other. The chains ``rewritten`` are always written."""
    forced = set(rewritten)
    changed = [name for name, lines in after.chains.items() if name in forced or before.chains.get(name) != lines]
    deleted = sorted(before.chains.keys() - after.chains.keys())
    lines = [
        f'delete element {TABLE} {map_name} {{ "{tap}" }}'
        for (map_name, tap), name in before.jumps.items()
        if after.jumps.get((map_name, tap)) != name
    ]
    lines += [f"flush chain {TABLE} {name}" for name in (*changed, *deleted) if name in before.chains]
    lines += [f"delete chain {TABLE} {name}" for name in deleted]
    if changed:
        maps = "".join(f"  map {name} {{ type ifname : verdict; }}\n" for name in MAPS)
        chains = "".join(chain(name, after.chains[name]) for name in changed)
        lines.append(f"table {TABLE} {{\n{maps}{shared_rules.COUNTER_SET_DEFINITION}{chains}}}")
    for map_name in MAPS:
        added = [
            f'"{key[1]}" : jump {name}'
            for key, name in after.jumps.items()
            if key[0] == map_name and before.jumps.get(key) != name
        ]
        lines += [f"add element {TABLE} {map_name} {{ {', '.join(added)} }}"] if added else []
    inet = replace_rules(f"inet {NAME}", after.inet) if before.inet != after.inet else ""
    return "".join(f"{line}\n" for line in lines) + inet


def parse(objects: list[dict[str, Any]]) -> FilterTable:
    """Return the chains and jumps of a listing, without the shared chains. Their rules count as wrong."""
    names = (item["chain"]["name"] for item in objects if "chain" in item)
    table = FilterTable({name: ["unknown"] for name in names if not shared_rules.is_shared_name(name)})
    for listed in (item["map"] for item in objects if "map" in item and item["map"]["name"] in MAPS):
        for tap, verdict in listed.get("elem", ()):
            table.jumps[listed["name"], str(tap)] = (verdict.get("jump") or {}).get("target", "")
    return table
