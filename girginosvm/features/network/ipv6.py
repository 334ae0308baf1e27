"""Assigns IPv6 to an interface: an address, or a /64 of a larger routed network."""

from __future__ import annotations

import ipaddress
from typing import Final

from girginosvm.core.errors import Conflict, FieldError, Invalid, ResourceExhausted
from girginosvm.core.host.networks import eui64_address, parse_address
from girginosvm.features.network.addresses import LeaseCount, lowest_free
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx

# The first addresses, and the first /64, are often those of routers and hosts.
_FIRST_ADDRESS: Final = 0x10
_MAX_NUMBER: Final = 2**62


def guest_address(text: str) -> str:
    """The address that a guest configures: that of its lease, or the first one of its /64."""
    return str(ipaddress.IPv6Network(text)[1]) if "/" in text else text


def lease_text(row: Row, address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> str:
    """The lease that would contain an address of this network."""
    return str(ipaddress.ip_network((address, 64), strict=False) if address.version == 6 and _bits(row) else address)


def require_not_reserved(tx: Tx, row: Row, text: str) -> None:
    """Raise Conflict ``address-taken``."""
    if _is_reserved(tx, row, text):
        hint = f"if it is free now: girginosvm ipam release {row['name']} {text}"
        raise Conflict("address-taken", f"{text} is reserved in network {row['name']}", hint=hint)


def assign_ipv6(tx: Tx, row: Row, *, vm: str, nic: int, mac: str, requested: str = "") -> None:
    """Assign the requested lease or the lowest free one, if the network has IPv6."""
    if not row["cidr6"]:
        if requested:
            detail = f"network {row['name']} does not assign IPv6 addresses"
            raise Invalid("address-unmanaged", detail, errors=(FieldError("/address6", detail),))
        return
    net = ipaddress.IPv6Network(row["cidr6"])
    if row["slaac"] and not _bits(row):
        requested = requested or str(eui64_address(row["cidr6"], mac))
    number = _requested_number(tx, row, net, requested) if requested else _lowest_free_number(tx, row, net)
    text = lease_text(row, net[number << _bits(row)])
    counted = number if number <= _MAX_NUMBER else None
    tx.insert("lease6", network=row["id"], number=counted, text=text, mac=mac, vm=vm, nic=nic, at_ms=tx.log_time_ms)


def _bits(row: Row) -> int:
    """The bits of an address that belong to the guest."""
    return 64 if row["kind"] == "routed" and int(row["cidr6"].partition("/")[2]) < 64 else 0


def _is_reserved(tx: Tx, row: Row, text: str) -> bool:
    return tx.level > 1 and bool(tx.one("SELECT 1 FROM reservation WHERE network = ? AND text = ?", (row["id"], text)))


def _requested_number(tx: Tx, row: Row, net: ipaddress.IPv6Network, requested: str) -> int:
    try:
        address = parse_address(requested.removesuffix("/64"))
    except ValueError as error:
        detail = f"{requested!r} is not an IPv6 address"
        raise Invalid("address-invalid", detail, errors=(FieldError("/address6", detail),)) from error
    if address not in net or (address == net[0] and not _bits(row)):
        detail = f"{address} is no address for a VM in network {row['name']}: {net}"
        raise Invalid("address-outside", detail, errors=(FieldError("/address6", detail),))
    text = lease_text(row, address)
    require_not_reserved(tx, row, text)
    holder = tx.one(
        "SELECT name FROM lease6 JOIN vm ON vm.id = vm WHERE text = ? AND network = ? ORDER BY mac", (text, row["id"])
    )
    if holder or text == row["gateway6"]:
        raise Conflict("address-taken", f"{text} belongs to " + (f"VM {holder['name']}" if holder else "the gateway"))
    return (int(address) - int(net[0])) >> _bits(row)


def _lowest_free_number(tx: Tx, row: Row, net: ipaddress.IPv6Network) -> int:
    def count_leases(first: int, last: int) -> LeaseCount:
        leases = tx.one(
            "SELECT count(*) AS count, max(number) AS top FROM lease6 WHERE network = ? AND number BETWEEN ? AND ?",
            (row["id"], first, last),
        )
        return LeaseCount(**leases) if leases else LeaseCount(0, None)

    first, last = 1 if _bits(row) else _FIRST_ADDRESS, min((net.num_addresses >> _bits(row)) - 1, _MAX_NUMBER)
    while first <= last and (number := lowest_free(first, last, count_leases)) is not None:
        text = lease_text(row, net[number << _bits(row)])
        if text != row["gateway6"] and not _is_reserved(tx, row, text):
            return number
        first = number + 1
    raise ResourceExhausted("addresses-exhausted", f"network {row['name']} has no free address in {net}")
