"""Parses and checks ``IP:port``, such as ``192.0.2.1:1995`` or ``[2001:db8::1]:1995``.

Host names are not allowed: resolving one could block the thread that runs the elections for seconds.
"""

from __future__ import annotations

import ipaddress

from girginosvm.core.parsing.stable_text import ip_text, is_link_local


def parse_host_port(text: str) -> tuple[str, int]:
    """Return IP address and port. Raises ValueError."""
    host, _, port = text.rpartition(":")
    address = ip_text(ipaddress.ip_address(host.removeprefix("[").removesuffix("]")))
    if not (port.isascii() and port.isdecimal() and 0 < int(port) < 1 << 16):
        raise ValueError(f"{port!r} is not a port")
    return address, int(port)


def is_host_port(text: str) -> bool:
    """Return whether the text is an IP address with a port.

    Log entries are validated with this function, so its result must never change.
    """
    try:
        parse_host_port(text)
    except ValueError:
        return False
    return True


def unreachable_reason(text: str) -> str:
    """Return why other nodes cannot connect to this address and port, or an empty string if they can."""
    try:
        host, _ = parse_host_port(text)
    except ValueError:
        return f"{text} is not an IP address with a port"
    return unreachable_host_reason(host)


def unreachable_host_reason(text: str) -> str:
    """Return why other nodes cannot connect to this IP address, or an empty string.

    Raises ValueError if it is not an address.
    """
    address = ipaddress.ip_address(text)
    if isinstance(address, ipaddress.IPv6Address):
        if address.scope_id is not None:
            return f"{text} contains an interface name (%{address.scope_id}), which is only valid on one host"
        if is_link_local(address):
            return f"{text} is a link-local address, which other hosts cannot reach"
        address = address.ipv4_mapped or address
    if address.is_unspecified:
        return f"{text} stands for all addresses of a host; other nodes need a specific one"
    if address.is_multicast or address == ipaddress.IPv4Address("255.255.255.255"):
        return f"{text} is a multicast or broadcast address"
    return ""
