"""The addresses that VMs had in another cluster, or before they were lost, and that they are to get back."""

from __future__ import annotations

import ipaddress

from girginosvm.features.network.network.ipv6 import lease_text
from girginosvm.features.network.network.records import Network
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def is_address(text: str) -> bool:
    """Return whether a text from a backup is an address, or a /64."""
    try:
        ipaddress.IPv6Address(text.removesuffix("/64")) if ":" in text else ipaddress.IPv4Address(text)
    except ValueError:
        return False
    return True


def _number(network: Network, text: str) -> int | None:
    """Return the number of the lease for an address, or None if the network does not assign that address."""
    if ":" not in text:
        number = int(ipaddress.IPv4Address(text))
        is_listed = not network.addresses or text in network.addresses.split()
        return number if network.cidr and network.range_start <= number <= network.range_end and is_listed else None
    address = ipaddress.IPv6Address(text.removesuffix("/64"))
    if not network.cidr6 or address not in (net := ipaddress.IPv6Network(network.cidr6)):
        return None
    return (int(address) - int(net[0])) >> (64 if "/" in lease_text(network, address) else 0)


def assigns(network: Network, text: str) -> bool:
    """Return whether an address is in the range of a network."""
    return _number(network, text) is not None


def _lease(network: Network, text: str) -> tuple[str, tuple[str, str | int]]:
    if ":" in text:
        return "lease6 WHERE network = ? AND text = ?", (network.id, text)
    return "lease WHERE network = ? AND address = ?", (network.id, int(ipaddress.IPv4Address(text)))


def holders(db: Database, network: Network, text: str) -> list[str]:
    """Return the IDs of the VMs that have a lease for an address. A VM that is missing since a restore can have one."""
    source, values = _lease(network, text)
    return db.column(f"SELECT vm FROM {source} ORDER BY vm", values)


def hold_back(tx: Tx, network: Network, text: str) -> None:
    """Let a free address count as just released, so that other VMs get it only when the network has no other one."""
    number = _number(network, text)
    if number is not None and number <= 2**62 and not holders(tx, network, text):
        values = (network.id, 6 if ":" in text else 4, number, tx.index, tx.log_time_ms)
        tx.execute("INSERT OR REPLACE INTO released_address VALUES (?, ?, ?, ?, ?)", values)
