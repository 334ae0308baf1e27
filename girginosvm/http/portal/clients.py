"""Finds out from which address a request to the portal comes, also behind reverse proxies."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable

from aiohttp import web

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address


class TrustedProxies:
    """The reverse proxies whose header X-Forwarded-For the portal believes."""

    def __init__(self, networks: Iterable[str] = ()) -> None:
        self._networks = tuple(ipaddress.ip_network(network) for network in networks)

    def __contains__(self, address: str) -> bool:
        ip = _parse(address)
        return ip is not None and any(ip in network for network in self._networks)

    def client_address(self, request: web.BaseRequest) -> str:
        """Return the last address on the way of the request that is no trusted proxy.

        Each proxy appends the address of its peer. So earlier entries come from the client, and may be false.
        """
        address = request.remote or "0.0.0.0"
        entries = ",".join(request.headers.getall("X-Forwarded-For", ())).split(",")
        while address in self and entries and (previous := _parse(entries.pop())) is not None:
            address = str(previous)
        return address


def _parse(text: str) -> _Address | None:
    """Return the IP address in this text. Some proxies write it with its port."""
    text = text.strip()
    host = (
        text[1:].partition("]")[0] if text.startswith("[") else text.partition(":")[0] if text.count(":") == 1 else text
    )
    try:
        ip = ipaddress.ip_address(host.partition("%")[0])
    except ValueError:
        return None
    return getattr(ip, "ipv4_mapped", None) or ip
