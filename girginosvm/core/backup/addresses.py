"""Decides which addresses a node never connects to for a destination."""

from __future__ import annotations

import ipaddress
import socket
from typing import Final

# Metadata services of clouds outside the link-local ranges: AWS, Google, Alibaba, Oracle, Azure.
_METADATA_ADDRESSES: Final = frozenset(
    map(ipaddress.ip_address, ("fd00:ec2::254", "fd20:ce::254", "100.100.100.200", "192.0.0.192", "168.63.129.16"))
)
_METADATA_NAMES: Final = frozenset(("metadata", "metadata.google.internal", "metadata.goog", "instance-data"))
_NAT64: Final = ipaddress.IPv6Network("64:ff9b::/96")


def is_forbidden_host(host: str) -> bool:
    """Return whether a name or address is link-local, multicast, unspecified, or that of a metadata service.

    Names are not resolved.
    """
    host = host.strip("[]").rstrip(".").lower()
    address = _parse_address(host)
    if address is None:
        return host in _METADATA_NAMES
    return address.is_link_local or address.is_multicast or address.is_unspecified or address in _METADATA_ADDRESSES


def _parse_address(host: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    """Read an address in each form that a resolver accepts, such as one decimal number, or IPv4 within IPv6."""
    try:
        if ":" not in host:
            return ipaddress.IPv4Address(socket.inet_aton(host))
        address = ipaddress.IPv6Address(host.partition("%")[0])
    except OSError, ValueError:
        return None
    return address.ipv4_mapped or (ipaddress.IPv4Address(address.packed[-4:]) if address in _NAT64 else address)
