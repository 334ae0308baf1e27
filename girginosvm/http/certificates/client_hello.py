"""Reads the first TLS message of a client before the handshake, so that only nodes are asked for a certificate.

A server that requests a client certificate without naming CAs may get any certificate (RFC 8446, 4.2.4): browsers would
ask their users to choose one, and the server would reject it. Python can neither name a CA nor decide during the
handshake. Nodes therefore identify themselves in the list of protocols that they offer (ALPN, RFC 7301).
"""

from __future__ import annotations

import asyncio
import socket
from typing import Final

# Offered in addition to HTTP/1.1, the protocol that is used and the only one that release 0.1.0 knows.
NODE_PROTOCOL: Final = "girginosvm-node"
HTTP_PROTOCOL: Final = "http/1.1"
_RECORD_HEADER: Final = 5
_HANDSHAKE: Final = 22
_MAX_RECORD_BYTES: Final = 16 * 1024


def is_node_hello(hello: bytes, *, accept_release_0_1: bool) -> bool:
    """Return whether a node has sent this message.

    With ``accept_release_0_1``, nodes of release 0.1.0 count as well: they offer no protocol at all, and browsers
    always do.
    """
    return NODE_PROTOCOL.encode() in hello or (accept_release_0_1 and HTTP_PROTOCOL.encode() not in hello)


async def read_client_hello(connection: socket.socket) -> bytes:
    """Return the first TLS record without removing it from the socket.

    If the client sends something else or closes the connection, return what has arrived.
    """
    needed_bytes = _RECORD_HEADER
    try:
        while True:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, needed_bytes)
            await _wait_until_readable(connection)
            data = connection.recv(_RECORD_HEADER + _MAX_RECORD_BYTES, socket.MSG_PEEK)
            record_bytes = _RECORD_HEADER + min(int.from_bytes(data[3:5]), _MAX_RECORD_BYTES)
            if len(data) < needed_bytes or data[0] != _HANDSHAKE or len(data) >= record_bytes:
                return data
            needed_bytes = record_bytes
    finally:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)


async def _wait_until_readable(connection: socket.socket) -> None:
    """Wait until SO_RCVLOWAT bytes have arrived, or the client has closed the connection (socket(7))."""
    loop = asyncio.get_running_loop()
    ready = asyncio.Event()
    loop.add_reader(connection, ready.set)
    try:
        await ready.wait()
    finally:
        loop.remove_reader(connection)
