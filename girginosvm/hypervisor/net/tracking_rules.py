"""The nftables rules that say how the connections of guests are tracked. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from girginosvm.core.host.network_types import FirewallSpec
from girginosvm.hypervisor.net import marks
from girginosvm.hypervisor.net.link_rules import IS_TAGGED
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

# Which module tracks the connections on bridges. With br_netfilter their state is known in IP's hooks only, and a mark
# carries it to the bridge.
Tracking = Literal["nf_conntrack_bridge", "br_netfilter", ""]


def established_match(tracking: Tracking) -> str:
    """Return the match, for the family bridge, of packets that belong to a known connection."""
    is_native = tracking == "nf_conntrack_bridge"
    return "ct state established,related" if is_native else f"meta mark & {marks.ESTABLISHED:#x} != 0"


def zone_chains(firewalls: Iterable[FirewallSpec], tracking: Tracking) -> tuple[dict[str, list[str]], str]:
    """Return the chains for the family bridge, and the definitions for inet. Without a firewall there are none,
    so that the kernel tracks nothing."""
    bridges = sorted({(firewall.bridge, firewall.zone, firewall.is_vpc) for firewall in firewalls})
    zones = f"map {{ {', '.join(f'{_quoted(name)} : {zone}' for name, zone, _ in bridges)} }}"
    if not bridges:
        return {}, ""
    chains = {"zones": [hook("prerouting", -280)]}
    if tracking == "nf_conntrack_bridge":
        # A trunk can send from any address, and must not open a connection in the name of an untagged neighbour.
        used, names = {zone for _, zone, _ in bridges}, one_of(sorted({_quoted(name) for name, _, _ in bridges}))
        spare = next(zone for zone in range(0xFFFF, 0, -1) if zone not in used)
        chains["zones"].append(f"{IS_TAGGED} meta pkttype != host meta ibrname {names} ct zone set {spare} accept")
        chains["zones"].append(f"meta pkttype != host ct zone set meta ibrname {zones}")
        chains["zones"] += [f'meta ibrname "{name}" ct original zone set {zone}' for name, zone, vpc in bridges if vpc]
        return chains, ""
    chains["zones"].append(f"meta pkttype != host meta mark set meta mark | {marks.BRIDGED:#x}")
    state = [
        f"meta mark set meta mark & {0xFFFFFFFF ^ marks.ESTABLISHED ^ marks.BRIDGED:#x}",
        f"ct state established,related meta mark set meta mark | {marks.ESTABLISHED:#x}",
    ]
    zone_rule = f"meta mark & {marks.BRIDGED:#x} != 0 ct zone set iifname {zones}"
    inet = chain("zones", [hook("prerouting", -310), zone_rule])
    return chains, inet + "".join(
        chain(f"{name}_state", [hook(name, -140), *state]) for name in ("prerouting", "output")
    )


def _quoted(name: str) -> str:
    return f'"{name}"'
