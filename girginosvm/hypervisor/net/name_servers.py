"""Finds name servers for guests: those of the host (resolv.conf(5))."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.host.networks import is_usable_name_server

# A resolver on the host (systemd-resolved, dnsmasq) serves only the host. The other files name the servers it uses.
RESOLVER_FILES: Final = (
    "/etc/resolv.conf",
    "/run/systemd/resolve/resolv.conf",
    "/run/NetworkManager/no-stub-resolv.conf",
)
_MAX_SERVERS: Final = 3  # of each IP version; the C library uses no more (MAXNS)


def name_servers(files: Iterable[str] = RESOLVER_FILES) -> tuple[str, ...]:
    """Return the servers with IPv4, then those with IPv6, each from the first file that names one outside the host."""
    lists = [_servers_in(file) for file in files]
    found: list[str] = []
    for is_usable in (is_usable_name_server, _is_usable_with_ipv6):
        usable = (list(dict.fromkeys(filter(is_usable, servers))) for servers in lists)
        found += next(filter(None, usable), [])[:_MAX_SERVERS]
    return tuple(found)


def _servers_in(file: str) -> list[str]:
    try:
        lines = Path(file).read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return []
    return [words[1] for line in lines if len(words := line.split()) > 1 and words[0] == "nameserver"]


def _is_usable_with_ipv6(server: str) -> bool:
    """A link-local server is on a link of the host, not of the guest."""
    try:
        address = ipaddress.IPv6Address(server)
    except ValueError:
        return False
    is_local = address.is_loopback or address.is_link_local or address.scope_id or address.ipv4_mapped
    return not (is_local or address.is_unspecified or address.is_multicast)
