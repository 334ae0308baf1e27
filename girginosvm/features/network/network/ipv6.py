"""Assigns IPv6 to an interface: an address, or a /64 of a larger routed network."""

from __future__ import annotations

import ipaddress
from typing import Final

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted, field_error
from girginosvm.core.host.networks import eui64_address, parse_address
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network import expected_leases, released
from girginosvm.features.network.network.addresses import LeaseCount, lowest_free
from girginosvm.features.network.network.records import Network, position_column
from girginosvm.features.network.network.reservations import is_reserved, require_not_reserved
from girginosvm.state.tx import Tx

# The first addresses, and the first /64, are often those of routers and hosts.
_FIRST_ADDRESS: Final = 0x10
_MAX_NUMBER: Final = 2**62


def guest_address(text: str) -> str:
    """Return the address that a guest configures: that of its lease, or the first one of its /64."""
    return str(ipaddress.IPv6Network(text)[1]) if "/" in text else text


def lease_text(network: Network, address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> str:
    """Return the lease that would contain an address of this network."""
    is_part_of_prefix = isinstance(address, ipaddress.IPv6Address) and _bits(network)
    return str(ipaddress.ip_network((address, 64), strict=False) if is_part_of_prefix else address)


def assign_ipv6(
    tx: Tx, network: Network, *, vm: str, nic: int, mac: str, requested: str = "", position: int = 0
) -> str:
    """Assign and return the requested lease or the one that has been free longest, if the network has IPv6."""
    if not network.cidr6:
        if requested or position:
            detail = phrase("network {network} does not assign IPv6 addresses", network=network.name)
            raise Invalid("address-unmanaged", detail, errors=(field_error("/address6", detail),))
        return ""
    net = ipaddress.IPv6Network(network.cidr6)
    if network.slaac and not _bits(network) and not position:
        requested = requested or str(eui64_address(network.cidr6, mac))
    number = _requested_number(tx, network, net, requested) if requested else _longest_free_number(tx, network, net)
    text = lease_text(network, net[number << _bits(network)])
    counted = number if number <= _MAX_NUMBER else None
    holder = {"mac": mac, "vm": vm, "nic": nic, **position_column(position)}
    tx.insert("lease6", network=network.id, number=counted, text=text, at_ms=tx.log_time_ms, **holder)
    return text


def _bits(network: Network) -> int:
    """Return the number of bits of an address that belong to the guest."""
    return 64 if network.kind == "routed" and int(network.cidr6.partition("/")[2]) < 64 else 0


def _requested_number(tx: Tx, network: Network, net: ipaddress.IPv6Network, requested: str) -> int:
    try:
        address = parse_address(requested.removesuffix("/64"))
    except ValueError as error:
        detail = phrase("{requested} is not an IPv6 address", requested=repr(requested))
        raise Invalid("address-invalid", detail, errors=(field_error("/address6", detail),)) from error
    if address not in net or (address == net[0] and not _bits(network)):
        detail = phrase(
            "{address} is not an address for a VM in network {network}: {net}",
            address=address,
            network=network.name,
            net=net,
        )
        raise Invalid("address-outside", detail, errors=(field_error("/address6", detail),))
    text = lease_text(network, address)
    require_not_reserved(tx, network, text)
    expected_leases.require_not_reserved(tx, network.id, text)
    holder = tx.value(
        "SELECT name FROM lease6 JOIN vm ON vm.id = vm WHERE text = ? AND network = ? ORDER BY mac", (text, network.id)
    )
    if holder or text == network.gateway6:
        raise Conflict(
            "address-taken",
            phrase(
                "{value} belongs to {holder}",
                value=text,
                holder=phrase("VM {holder}", holder=holder) if holder else phrase("the gateway"),
            ),
        )
    return (int(address) - int(net[0])) >> _bits(network)


def _longest_free_number(tx: Tx, network: Network, net: ipaddress.IPv6Network) -> int:
    """Return the lowest number that no VM has had, else the one that was released first."""

    def is_assignable(number: int) -> bool:
        text = lease_text(network, net[number << _bits(network)])
        return text != network.gateway6 and not is_reserved(tx, network.id, text)

    def count_leases(first: int, last: int) -> LeaseCount:
        leases = tx.one(
            "SELECT count(*) AS count, max(number) AS top FROM lease6 WHERE network = ? AND number BETWEEN ? AND ?",
            (network.id, first, last),
        )
        return released.count_with(
            tx, LeaseCount(**leases) if leases else LeaseCount(0, None), network.id, 6, first, last
        )

    first, last = 1 if _bits(network) else _FIRST_ADDRESS, min((net.num_addresses >> _bits(network)) - 1, _MAX_NUMBER)
    ranges = [(first, last)]
    while first <= last and (number := lowest_free(first, last, count_leases)) is not None:
        if is_assignable(number):
            return number
        first = number + 1
    while (number := released.oldest(tx, network.id, 6, ranges)) is not None:
        if is_assignable(number):
            return number
        ranges = [part for low, high in ranges for part in ((low, min(high, number - 1)), (max(low, number + 1), high))]
        ranges = [(low, high) for low, high in ranges if low <= high]
    raise ResourceExhausted(
        "addresses-exhausted", phrase("network {network} has no free address in {net}", network=network.name, net=net)
    )
