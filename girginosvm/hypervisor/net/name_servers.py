"""Finds name servers for guests: those of the host (resolv.conf(5))."""

from __future__ import annotations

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
_MAX_SERVERS: Final = 3  # the C library uses no more (MAXNS)


def name_servers(files: Iterable[str] = RESOLVER_FILES) -> tuple[str, ...]:
    """Return the servers from the first file that names one outside the host. IPv4 only, since guests with a fixed
    address have no IPv6."""
    for file in files:
        try:
            lines = Path(file).read_text(encoding="utf-8", errors="replace").splitlines()
        except OSError:
            continue
        servers = [words[1] for line in lines if len(words := line.split()) > 1 and words[0] == "nameserver"]
        usable = [server for server in servers if is_usable_name_server(server)]
        if usable:
            return tuple(dict.fromkeys(usable))[:_MAX_SERVERS]
    return ()
