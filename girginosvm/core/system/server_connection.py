"""A connection to a server that an administrator has named, such as a webhook, and the words for its failures.

A name is resolved once, all its addresses are checked, and the connection goes to one of them. So a name that resolves
differently the second time has no effect.
"""

from __future__ import annotations

import contextlib
import os
import socket
import ssl
import threading
from collections.abc import Sequence
from typing import Any, Final

from girginosvm.core.backup.addresses import is_forbidden_host
from girginosvm.core.system.host_ca import host_ca_bundle
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

# The whole attempt may take this long. `alert channel test` waits for it.
TIMEOUT_S: Final = 30
_CONNECT_TIMEOUT_S: Final = 7


class SendError(Exception):
    """A request has failed. ``is_refused``: the server works, and objects to this request."""

    def __init__(self, reason: Message, *, is_refused: bool = False) -> None:
        super().__init__(reason)
        self.reason = reason
        self.is_refused = is_refused


def resolve(host: str, port: int) -> Sequence[tuple[Any, ...]]:
    """Return the result of getaddrinfo(3). Raises SendError if one of the addresses is forbidden, or OSError."""
    addresses = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    if any(is_forbidden_host(str(address[4][0])) for address in addresses):
        raise SendError(phrase("{host} is a link-local or metadata address, which nodes never connect to", host=host))
    return addresses


class Connection:
    """Opens the one socket of an attempt, which another thread can end at any time by ``close``."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._is_closed = False
        self._duplicate: socket.socket | None = None  # TLS takes the descriptor of the original over
        self.server = ""

    def open(self, host: str, port: int) -> socket.socket:
        """Connect to the first address of a host that accepts. Raises SendError or OSError."""
        self.server = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        errors = []
        for family, kind, protocol, _, address in resolve(host, port):
            try:
                with contextlib.ExitStack() as stack:
                    stream = stack.enter_context(socket.socket(family, kind, protocol))
                    self._watch(stream)
                    stream.settimeout(_CONNECT_TIMEOUT_S)
                    stream.connect(address)
                    self._watch(stream)  # ``close`` has no effect on a socket that is not yet connecting
                    stream.settimeout(TIMEOUT_S)
                    stack.pop_all()
                    return stream
            except OSError as error:
                errors.append(error)
        raise errors[0]

    def _watch(self, stream: socket.socket) -> None:
        with self._lock:
            if self._is_closed:
                raise TimeoutError
            if self._duplicate is not None:
                self._duplicate.close()
            self._duplicate = stream.dup()

    def close(self) -> None:
        """End the connection, so that a thread which waits for the server gets an error."""
        with self._lock:
            self._is_closed = True
            if self._duplicate is not None:
                with self._duplicate, contextlib.suppress(OSError):
                    self._duplicate.shutdown(socket.SHUT_RDWR)

    def describe(self, error: OSError) -> Message:
        """Return why the connection has failed. It has nothing that the server has sent."""
        server = self.server
        if isinstance(error, socket.gaierror):
            return phrase("the name of {server} cannot be resolved: {reason}", server=server, reason=error.strerror)
        if isinstance(error, ssl.SSLCertVerificationError):
            return phrase(
                "the certificate of {server} is not accepted: {reason}; --ca-cert names a CA of your own",
                server=server,
                reason=error.verify_message.rstrip("."),
            )
        if isinstance(error, ssl.SSLError):
            return phrase(
                (
                    "TLS with {server} has failed ({reason}); check that this port expects TLS from the "
                    "start of the connection"
                ),
                server=server,
                reason=error.reason or "EOF",
            )
        if isinstance(error, TimeoutError):
            return phrase("{server} does not answer in time", server=server)
        if not error.errno:
            return phrase("{server} has closed the connection", server=server)
        return phrase("the connection to {server} has failed: {reason}", server=server, reason=os.strerror(error.errno))


def tls_context(ca_cert: str) -> ssl.SSLContext:
    """Return a context that verifies name and certificate, by the given CA or else by those of the host."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    if ca_cert:
        context.load_verify_locations(cadata=ca_cert)
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # it may be an intermediate CA, or the server's own
    elif bundle := host_ca_bundle():
        context.load_verify_locations(bundle)
    return context
