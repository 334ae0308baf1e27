"""The nftables table of the meters, for the family bridge. Pure.

Whatever a guest exchanges with the outside of its VPC, also through a forwarded port, passes the gateway on the guest's
own node, and so has the gateway's MAC address. The counters are elements of sets, which outlast a change of the rules.
"""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.host.network_types import GATEWAY_MAC, MeterSpec
from girginosvm.hypervisor.net.nftables import chain, hook, one_of

TABLE: Final = "girginosvm_meters"
SETS: Final = ("received", "sent")
_SET: Final = "{ type ifname; flags dynamic, timeout; timeout 1d; size 65535; }"
_BYTES_OF_MBIT: Final = 125_000
_NOT_ARP: Final = "ether type != arp"  # a guest at its limit still finds its neighbours
_NOT_MULTICAST: Final = "ip daddr != 224.0.0.0/4"  # the gateway routes none, but sends IGMP reports itself


def definitions(spec: MeterSpec) -> str:
    """Return the contents of the table. Its chains come after the firewalls, and count only what is let through."""
    sent, received = [hook("input", 0)], [hook("postrouting", 0)]
    if spec.gateway_taps:
        taps = one_of(f'"{tap}"' for tap in spec.gateway_taps)
        sent.append(f"ether daddr {GATEWAY_MAC} ether type ip iifname {taps} update @sent {{ iifname counter }}")
        received.append(
            f"ether saddr {GATEWAY_MAC} {_NOT_MULTICAST} oifname {taps} update @received {{ oifname counter }}"
        )
    elif not spec.speeds:
        return ""
    sets = "".join(f"  set {name} {_SET}\n" for name in SETS)
    limits = _limits(spec, "out", "iifname", hook("prerouting", 150))
    limits += _limits(spec, "in", "oifname", hook("postrouting", -100))
    return sets + limits + chain("from_guests", sent) + chain("to_guests", received)


def _limits(spec: MeterSpec, direction: str, device: str, first_line: str) -> str:
    """Return a chain for each VM, and the one that leads to them. Numbers as names leave few unused chains behind."""
    chains, jumps = "", []
    for number, speed in enumerate(spec.speeds):
        limit = f"{_NOT_ARP} limit rate over {speed.mbit_s * _BYTES_OF_MBIT} bytes/second drop"
        chains += chain(f"{direction}{number}", [limit])
        jumps += [f'"{tap}" : jump {direction}{number}' for tap in speed.taps]
    choice = [f"{device} vmap {{ {', '.join(jumps)} }}"] if jumps else []
    return chains + chain(f"speeds_{direction}", [first_line, *choice])


def counted_bytes(listing: list[dict[str, Any]]) -> dict[str, int]:
    """Return the bytes by tap from the listing of one set."""
    elements = (entry["elem"] for item in listing for entry in item.get("set", {}).get("elem", ()))
    return {element["val"]: element["counter"]["bytes"] for element in elements}
