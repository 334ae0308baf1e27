"""Turns a rule of a firewall into matches of nftables. Pure.

A match has no anonymous set: the kernel's time for a transaction grows with the square of their number, and every other
transaction, such as the renewal of a lease, waits meanwhile. A short list is written as one range and the gaps in it.

A long list of addresses is a named set, but no set of intervals: nft reads all of those before it renews a lease. The
set has the first and the last address of each network, and is asked once for each prefix length.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise
from typing import Final, Literal, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.address_ranges import Range, merge, ranges_of, split_into_networks
from girginosvm.core.host.network_types import PacketRule

_ICMP: Final = ("icmp", "ipv6-icmp")
# A rule of the kernel has at most 128 expressions. It has two lists, and each range takes two expressions.
RANGES_PER_MATCH: Final = 20


class ValueList(NamedTuple):
    """Addresses or ports, as ranges that neither overlap nor touch. ``kind`` is their type in nftables."""

    kind: Literal["ipv4_addr", "ipv6_addr", "inet_service"]
    ranges: tuple[Range, ...]

    def text(self, first: int, last: int) -> str:
        """Return a range as nft reads it."""
        return self.value(first) if first == last else f"{self.value(first)}-{self.value(last)}"

    def value(self, number: int) -> str:
        """Return an address or port as nft reads it."""
        if self.kind == "ipv4_addr":
            return f"{number >> 24}.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}"
        return number.to_bytes(16, "big").hex(":", 2) if self.kind == "ipv6_addr" else str(number)


def address_lists(remote: tuple[str, ...] | None) -> list[ValueList]:
    """Return a list for each IP version that has addresses. Raises HostError ``guard-invalid`` for other text."""
    try:
        ipv4, ipv6 = tuple(ranges_of(remote or (), 4)), tuple(ranges_of(remote or (), 6))
    except ValueError as error:
        raise HostError("guard-invalid", f"cannot create a firewall rule: {error}") from error
    return [values for values in (ValueList("ipv4_addr", ipv4), ValueList("ipv6_addr", ipv6)) if values.ranges]


class AddressSet(NamedTuple):
    """A named set. ``host_masks`` has the host bits of each prefix length in it."""

    name: str
    host_masks: tuple[int, ...]


def address_set(name: str, values: ValueList) -> tuple[AddressSet, str]:
    """Return the set for a list of addresses, and its definition."""
    networks = [network for each in values.ranges for network in split_into_networks(*each)]
    elements = ", ".join(f"{values.value(first)} . {values.value(last)}" for first, last in networks)
    definition = (
        f"  set {name} {{ type {values.kind} . {values.kind}; flags constant; elements = {{ {elements} }}; }}\n"
    )
    return AddressSet(name, tuple(sorted({last - first for first, last in networks}))), definition


def matches_of(rule: PacketRule, addresses: list[ValueList], sets: Mapping[ValueList, AddressSet]) -> list[str]:
    """Return matches of which one applies to each packet of the rule. ``sets`` has the lists that are named sets."""
    if rule.ports:
        services = _list_matches(f"{rule.protocol} dport", ValueList("inet_service", tuple(merge(rule.ports))), {})
    elif rule.protocol == "any":
        services = [""]
    else:
        services = [f"meta l4proto {name}" for name in (_ICMP if rule.protocol == "icmp" else (rule.protocol,))]
    if rule.remote is None:
        return services
    side = "saddr" if rule.direction == "in" else "daddr"
    return [
        f"{remote} {service}"
        for values in addresses
        for remote in _list_matches(f"{'ip' if values.kind == 'ipv4_addr' else 'ip6'} {side}", values, sets)
        for service in services
    ]


def _list_matches(field: str, values: ValueList, sets: Mapping[ValueList, AddressSet]) -> list[str]:
    if found := sets.get(values):
        all_bits = (1 << (32 if values.kind == "ipv4_addr" else 128)) - 1
        return [
            f"{field} & {values.value(all_bits ^ mask)} . {field} | {values.value(mask)} @{found.name}"
            for mask in found.host_masks
        ]
    matches = []
    for start in range(0, len(values.ranges), RANGES_PER_MATCH):
        part = values.ranges[start : start + RANGES_PER_MATCH]
        gaps = (f" {field} != {values.text(below[1] + 1, above[0] - 1)}" for below, above in pairwise(part))
        matches.append(f"{field} {values.text(part[0][0], part[-1][1])}{''.join(gaps)}")
    return matches
