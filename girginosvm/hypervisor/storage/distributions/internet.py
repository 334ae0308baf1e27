"""Connects to public servers over verified TLS, and to no others.

A name is resolved once, and the connection goes to an address that was checked. No proxy is used, not even one that the
environment names: it would resolve the name itself, and could be led to an internal server.
"""

from __future__ import annotations

import ipaddress
import json
import socket
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.settings import Settings
from girginosvm.core.system.host_ca import client_context
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.storage.mirror_client import Address, PinnedConnection, embedded_ipv4, resolve_with_system

FAKE_INTERNET_FILE: Final = "fake-internet.json"
# For each address, so that IPv4 is tried soon where IPv6 leads nowhere.
_CONNECT_TIMEOUT_S: Final = 3.0
_PUBLIC_IPV6: Final = ipaddress.ip_network("2000::/3")


def is_public(address: Address) -> bool:
    """Return whether an address is that of a single host on the internet. An IPv4 address inside an IPv6 address counts
    as the IPv4 address."""
    address = embedded_ipv4(address)
    return (
        address.is_global
        and not address.is_multicast
        and (isinstance(address, ipaddress.IPv4Address) or address in _PUBLIC_IPV6)
    )


class Internet:
    """The internet, with the resolver and the CA certificates of this host."""

    def connect(self, host: str, port: int) -> PinnedConnection:
        """Return an open connection. Raises OSError, or SafetyCheckFailed ``mirror-address`` for an internal host."""
        found = list(self._resolve(host, port))
        for *_, socket_address in found:
            address = ipaddress.ip_address(socket_address[0].partition("%")[0])
            if not self._is_public(host, address):
                detail = phrase("{host} has the internal address {address}", host=host, address=str(address))
                raise SafetyCheckFailed("mirror-address", detail)
        found.sort(key=lambda each: each[0] != socket.AF_INET)
        connection = PinnedConnection(host, port, found, self._tls(), connect_timeout_s=_CONNECT_TIMEOUT_S)
        connection.connect()
        return connection

    def _resolve(self, host: str, port: int) -> Sequence[Any]:
        return resolve_with_system(host, port)

    def _is_public(self, host: str, address: Address) -> bool:
        return is_public(address)

    def _tls(self) -> ssl.SSLContext:
        return client_context()


class FakeInternet(Internet):
    """What a node on a fake host reaches in place of the internet: nothing, or the servers that a file names.

    In the file, ``ports`` has a port on 127.0.0.1 for each host name, ``public`` lists the names that count as public
    in spite of this address, and ``ca`` is the file of the only trusted CA.
    """

    def __init__(self, file: Path) -> None:
        self._servers: dict[str, Any] = json.loads(file.read_text()) if file.exists() else {"ports": {}}

    def _resolve(self, host: str, port: int) -> Sequence[Any]:
        if host not in self._servers["ports"]:
            raise OSError("a node on a fake host has no internet")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", ("127.0.0.1", self._servers["ports"][host]))]

    def _is_public(self, host: str, address: Address) -> bool:
        return host in self._servers["public"] or super()._is_public(host, address)

    def _tls(self) -> ssl.SSLContext:
        return client_context(cafile=self._servers["ca"])


def internet_of(settings: Settings) -> Internet:
    """Return the internet of the node that has these settings."""
    return FakeInternet(settings.path(FAKE_INTERNET_FILE)) if settings.fake_host else Internet()
