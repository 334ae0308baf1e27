"""Names the PTR records of a network in the zone that a name server has for it. Pure."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from typing import Final

from girginosvm.core.texts.phrases import phrase

Network = ipaddress.IPv4Network | ipaddress.IPv6Network
Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_LABEL_BITS: Final = {4: 8, 6: 4}  # by IP version (RFC 1035, 3.5; RFC 3596, 2.5)
_ZONE: Final = re.compile(r"[a-z0-9_/-]{1,63}(?:\.[a-z0-9_/-]{1,63})+")
_REVERSE_ZONE: Final = re.compile(r"(?:\d+\.)+in-addr\.arpa|(?:[0-9a-f]\.)+ip6\.arpa")
_BLOCK: Final = re.compile(r"(\d{1,3})(?:([/-])(\d{1,3}))?")


def record_names(network: Network, zone: str) -> Callable[[Address], str]:
    """Return a function that gives the name of an address's record, or an empty text if another zone has that.

    Raises ValueError for a zone that can have no record of the network. Without a zone, all records have their usual
    names.
    """
    zone = zone.strip().lower().removesuffix(".")
    parent = _name_of(network.network_address, network.prefixlen)
    if not zone or _is_in(parent, zone):
        return lambda address: address.reverse_pointer
    if _ZONE.fullmatch(zone):
        # RFC 2317 leaves the name of such a zone open. It can also be outside of the reverse tree.
        is_below = _is_in(zone, parent) and not _is_other_block(zone.removesuffix(f".{parent}"), network)
        if _is_classless(network) and (is_below or not zone.endswith(".arpa")):
            return lambda address: f"{address.reverse_pointer.partition('.')[0]}.{zone}"
        if _REVERSE_ZONE.fullmatch(zone) and any(_is_in(zone, name) for name in _zones_of(network)):
            return lambda address: address.reverse_pointer if _is_in(address.reverse_pointer, zone) else ""
    example = _example_zone(network)
    raise ValueError(
        phrase(
            "{zone} is not a reverse zone of {cidr}; a valid zone is {example}",
            zone=repr(zone),
            cidr=str(network),
            example=example,
        )
    )


def zone_warning(network: Network) -> str:
    """Return why the usual names may not fit the zone of a network, or an empty text if it is exactly one zone."""
    example = _example_zone(network)
    if _is_classless(network):
        return f"if {network} is delegated as a zone of its own (RFC 2317), name that zone: --zone {example}"
    if (count := len(_zones_of(network))) > 1:
        return f"{network} consists of {count} zones; to get the records of one: --zone {example}"
    return ""


def _is_classless(network: Network) -> bool:
    return isinstance(network, ipaddress.IPv4Network) and network.prefixlen > 24


def _is_other_block(label: str, network: Network) -> bool:
    """Return whether a label such as 64, 64/26, 64-26 or 64-127 names addresses that do not include the network."""
    if not (match := _BLOCK.fullmatch(label)):
        return False
    first, last = network.network_address.packed[-1], network.broadcast_address.packed[-1]
    start = int(match[1])
    if not match[2]:
        return not first <= start <= last
    end = int(match[3])
    if 24 <= end <= 32 and start <= first and last < start + 2 ** (32 - end):
        return False
    margin = int(network.num_addresses > 2)  # a range may leave out the network's own address and its broadcast
    return match[2] == "/" or not (start <= first + margin and last - margin <= end)


def _example_zone(network: Network) -> str:
    if not _is_classless(network):
        return _zones_of(network)[0]
    first, _, parent = network.network_address.reverse_pointer.partition(".")
    return f"{first}/{network.prefixlen}.{parent}"


def _zones_of(network: Network) -> list[str]:
    """Return the largest zones that are completely inside a network."""
    parts = network.subnets(-network.prefixlen % _LABEL_BITS[network.version])
    return [_name_of(part.network_address, part.prefixlen) for part in parts]


def _name_of(address: Address, bits: int) -> str:
    """Return the name that the whole labels among the first bits of an address have."""
    label_bits = _LABEL_BITS[address.version]
    return address.reverse_pointer.split(".", address.max_prefixlen // label_bits - bits // label_bits)[-1]


def _is_in(name: str, zone: str) -> bool:
    return f".{name}".endswith(f".{zone}")
