"""Listens on TCP and on the Unix socket, with limits for connections, headers and time.

A TCP connection counts from the moment it is accepted, before its handshake. Each client address may use only a part of
the connections. If the limit is reached, the oldest connection without an authenticated user is closed. The Unix socket
is not counted, so that root can always connect.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import logging
import os
import socket
import ssl
from asyncio import sslproto
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from aiohttp import web, web_response

from girginosvm.core.system.socket_paths import short_address
from girginosvm.http.certificates.client_hello import read_client_hello

# Limits of a request: length of a header line, number of headers, seconds for the header and between two requests.
_MAX_LINE_BYTES: Final = 8190
_MAX_HEADERS: Final = 100
_HEADER_TIMEOUT_S: Final = 10.0
_KEEPALIVE_TIMEOUT_S: Final = 75.0
_HANDSHAKE_TIMEOUT_S: Final = 10.0
_MAX_CONNECTIONS: Final = 1024
_MAX_PER_ADDRESS: Final = 256
# Number of connections that a browser opens to one server.
_CONNECTIONS_PER_BROWSER: Final = 6
# Further connections of the same user may be closed like unauthenticated ones.
_MAX_PER_USER: Final = 64
_BACKLOG: Final = 128
# aiohttp logs a stack trace for each malformed request, so any client could fill the log. Exceptions in
# handlers are logged by the application.
_NULL_LOGGER: Final = logging.getLogger("girginosvm.http.protocol")
_NULL_LOGGER.setLevel(logging.CRITICAL + 1)
# aiohttp itself answers malformed requests, and would name its own release and Python's.
web_response.SERVER_SOFTWARE = "girginosvm"  # type: ignore[attr-defined]
# Delay after a failed accept, when the process has no file descriptors left.
_ACCEPT_RETRY_S: Final = 0.2


GetTlsContext = Callable[[bytes], ssl.SSLContext]
_Serve = Callable[[socket.socket, Any], None]  # gets a new connection and the address of its client


def _limit_tls_buffers() -> None:
    """Let asyncio allocate 32 KiB instead of 256 KiB for each TLS connection. A TLS record has 16 KiB.

    Otherwise 1024 unauthenticated clients would use 256 MiB. asyncio has no public setting for it.
    """
    sslproto.SSLProtocol.max_size = 32 * 1024


_limit_tls_buffers()


def _bind_unix_socket(path: Path, mode: int) -> socket.socket:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    old_umask = os.umask(0o177)
    try:
        with short_address(path) as address:
            listener.bind(address)
    finally:
        os.umask(old_umask)
    path.chmod(mode)
    return listener


class _LimitedProtocol(asyncio.Protocol):
    """An HTTP connection that is closed unless its first complete header arrives in time.

    ``on_authenticated`` is called with the id of a user who has authenticated over it, and ``on_closed`` once at its
    end.
    """

    def __init__(
        self,
        http_protocol: asyncio.Protocol,
        header_timeout_s: float,
        on_authenticated: Callable[[_LimitedProtocol, str], None],
        on_closed: Callable[[_LimitedProtocol], None],
    ) -> None:
        self._http_protocol = http_protocol
        self._header_timeout_s = header_timeout_s
        self._on_authenticated = on_authenticated
        self._on_closed: Callable[[_LimitedProtocol], None] | None = on_closed
        self._tail = b""
        self._timer: asyncio.TimerHandle | None = None
        self._close_now: Callable[[], object] | None = None
        self.connected = False

    def start_handshake(self, connection: socket.socket) -> None:
        """Make ``abort`` end the TLS handshake of this connection, whether it has begun or not (shutdown(2))."""
        self._close_now = partial(connection.shutdown, socket.SHUT_RDWR)

    def release(self) -> None:
        """Stop counting the connection."""
        on_closed, self._on_closed = self._on_closed, None
        if on_closed is not None:
            on_closed(self)

    def mark_authenticated(self, user: str) -> None:
        """Record that requests on this connection come from an authenticated user or node."""
        self._on_authenticated(self, user)

    def abort(self) -> None:
        """Close the connection immediately."""
        self.release()
        if self._close_now is not None:
            with contextlib.suppress(OSError):  # it is closed already
                self._close_now()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.connected = True
        self._close_now = getattr(transport, "abort", transport.close)
        self._timer = asyncio.get_running_loop().call_later(self._header_timeout_s, self._close_now)
        self._http_protocol.connection_made(transport)

    def data_received(self, data: bytes) -> None:
        if self._timer is not None:
            received = self._tail + data
            if b"\r\n\r\n" in received:
                self._timer.cancel()
                self._timer = None
            self._tail = received[-3:]
        self._http_protocol.data_received(data)

    def eof_received(self) -> bool | None:
        return self._http_protocol.eof_received()

    def pause_writing(self) -> None:
        self._http_protocol.pause_writing()

    def resume_writing(self) -> None:
        self._http_protocol.resume_writing()

    def connection_lost(self, exc: Exception | None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self.release()
        self._http_protocol.connection_lost(exc)


def mark_authenticated(request: web.Request, user: str) -> None:
    """Record that ``user`` (an id) has authenticated over the connection of this request.

    It is then no longer closed in favour of a new connection.
    """
    connection = request.transport.get_protocol() if isinstance(request.transport, asyncio.Transport) else None
    if isinstance(connection, _LimitedProtocol):
        connection.mark_authenticated(user)


class HttpListener:
    """Serves one aiohttp application on TLS ports and on a Unix socket.

    TLS connections are limited in total (``max_connections``) and per client address (``max_per_address``; an IPv6 /64
    counts as one address). At the limit, an unauthenticated connection is closed. If there is none, the new connection
    is rejected before anything is read from it. An address for which ``is_proxy`` is true has no limit of its own.
    """

    def __init__(
        self,
        app: web.Application,
        *,
        max_connections: int = _MAX_CONNECTIONS,
        max_per_address: int = _MAX_PER_ADDRESS,
        max_per_user: int = _MAX_PER_USER,
        header_timeout_s: float = _HEADER_TIMEOUT_S,
        is_proxy: Callable[[str], bool] = lambda address: False,
    ) -> None:
        self._is_proxy = is_proxy
        self.connection_count = 0
        self._per_address: Counter[str] = Counter()
        self._pending: dict[_LimitedProtocol, str] = {}  # unauthenticated ones with their address, oldest first
        self._authenticated: dict[_LimitedProtocol, str] = {}  # with their user
        self._max_connections = max_connections
        self._max_per_address = max_per_address
        self._max_per_user = max_per_user
        self._header_timeout_s = header_timeout_s
        self._runner = web.AppRunner(
            app,
            access_log=None,
            logger=_NULL_LOGGER,
            keepalive_timeout=_KEEPALIVE_TIMEOUT_S,
            max_line_size=_MAX_LINE_BYTES,
            max_field_size=_MAX_LINE_BYTES,
            max_headers=_MAX_HEADERS,
            auto_decompress=False,
            lingering_time=2.0,
            shutdown_timeout=3.0,
        )
        self._sockets: dict[int | Path, socket.socket] = {}  # the listening ones, by port or path
        self._starting: dict[asyncio.Task[None], _LimitedProtocol] = {}  # accepted, and not handed to aiohttp yet

    async def listen_tls(self, host: str, port: int, get_context: GetTlsContext) -> int:
        """Listen with TLS and return the port (``port`` 0 chooses one). Raises OSError if it is in use.

        ``get_context`` is called for each connection with the first message of the client. A new context is needed
        because a CA cannot be removed from an existing one.
        """
        return await self._listen(host, port, get_context)

    async def listen_unencrypted(self, host: str, port: int) -> int:
        """Listen without TLS, for what everybody may read. Otherwise like ``listen_tls``."""
        return await self._listen(host, port, None)

    async def _listen(self, host: str, port: int, get_context: GetTlsContext | None) -> int:
        create_protocol = await self._protocol_factory()
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        listener = socket.create_server((host, port), family=family, backlog=_BACKLOG)
        bound_port = int(listener.getsockname()[1])
        self._sockets[bound_port] = listener
        self._start_accepting(listener, partial(self._serve_tcp, get_context, create_protocol))
        return bound_port

    def close_port(self, port: int | Path) -> None:
        """Stop accepting connections at ``port``. Open connections continue."""
        listener = self._sockets.pop(port)
        asyncio.get_running_loop().remove_reader(listener)
        listener.close()

    async def listen_unix(self, path: Path, *, mode: int = 0o600) -> None:
        """Listen on a socket file, which by default only its owner can open. A file left by a crash is replaced."""
        create_protocol = await self._protocol_factory()

        def serve(connection: socket.socket, _: Any) -> None:
            protocol = _LimitedProtocol(create_protocol(), self._header_timeout_s, lambda *_: None, lambda _: None)
            self._start_connection(connection, None, protocol)

        self._sockets[path] = listener = _bind_unix_socket(path, mode)
        listener.listen(_BACKLOG)
        self._start_accepting(listener, serve)

    async def close(self) -> None:
        """Stop listening, give open requests 3 s, then close all connections.

        That includes those that were accepted a moment ago. The agent may restart inside its process, and their clients
        would wait until the garbage collector closes them.
        """
        for port in list(self._sockets):
            self.close_port(port)
        for task, protocol in self._starting.items():
            protocol.abort()
            task.cancel()
        await self._runner.cleanup()

    async def _protocol_factory(self) -> Callable[[], asyncio.Protocol]:
        if self._runner.server is None:
            await self._runner.setup()
        assert self._runner.server is not None
        return self._runner.server

    def _start_accepting(self, listener: socket.socket, serve: _Serve) -> None:
        """Accept in a callback. The servers of asyncio and ``sock_accept`` can drop a connection when they end."""
        if listener.fileno() >= 0:
            listener.setblocking(False)
            asyncio.get_running_loop().add_reader(listener, self._accept, listener, serve)

    def _accept(self, listener: socket.socket, serve: _Serve) -> None:
        for _ in range(_BACKLOG):
            try:
                connection, peer = listener.accept()
            except BlockingIOError:
                return
            except OSError:  # out of file descriptors or memory, or the client has disconnected (accept(2))
                loop = asyncio.get_running_loop()
                loop.remove_reader(listener)
                loop.call_later(_ACCEPT_RETRY_S, self._start_accepting, listener, serve)
                return
            connection.setblocking(False)
            serve(connection, peer)

    def _serve_tcp(
        self,
        get_context: GetTlsContext | None,
        create_protocol: Callable[[], asyncio.Protocol],
        connection: socket.socket,
        peer: Any,
    ) -> None:
        address = address_key(peer[0])
        if not self._make_room(address, is_proxy=self._is_proxy(peer[0])):
            connection.close()
            return
        self._count(address, 1)
        protocol = _LimitedProtocol(
            create_protocol(), self._header_timeout_s, self._mark_active, partial(self._release, address)
        )
        self._pending[protocol] = address
        self._start_connection(connection, get_context, protocol)

    def _start_connection(
        self, connection: socket.socket, get_context: GetTlsContext | None, protocol: _LimitedProtocol
    ) -> None:
        protocol.start_handshake(connection)
        task = asyncio.get_running_loop().create_task(
            self._handshake(connection, get_context, protocol)
            if get_context is not None
            else self._accept_unencrypted(connection, protocol)
        )
        self._starting[task] = protocol
        task.add_done_callback(self._starting.pop)

    async def _accept_unencrypted(self, connection: socket.socket, protocol: _LimitedProtocol) -> None:
        try:
            with contextlib.suppress(OSError):  # the client has disconnected
                await asyncio.get_running_loop().connect_accepted_socket(lambda: protocol, connection)
        finally:
            if not protocol.connected:
                protocol.release()
                connection.close()

    async def _handshake(
        self, connection: socket.socket, get_context: GetTlsContext, protocol: _LimitedProtocol
    ) -> None:
        try:
            with contextlib.suppress(OSError):  # not TLS, a failed handshake, or a timeout
                async with asyncio.timeout(_HANDSHAKE_TIMEOUT_S):
                    hello = await read_client_hello(connection)
                await asyncio.get_running_loop().connect_accepted_socket(
                    lambda: protocol,
                    connection,
                    ssl=get_context(hello),
                    ssl_handshake_timeout=_HANDSHAKE_TIMEOUT_S,
                    ssl_shutdown_timeout=2.0,
                )
        finally:
            if not protocol.connected:
                protocol.release()
                connection.close()

    def _make_room(self, address: str, *, is_proxy: bool = False) -> bool:
        """Return whether a new connection from this address is allowed. An unauthenticated one may be closed for it.

        If the address has reached its own limit, its oldest connection is closed. Otherwise it is the oldest one of the
        address with the most connections, if these are more than a browser opens, so that ordinary visitors keep
        theirs. Otherwise it is the oldest of all.
        """
        address_is_full = self._per_address[address] >= self._max_per_address and not is_proxy
        if not address_is_full and self.connection_count < self._max_connections:
            return True
        busiest, count = next(iter(Counter(self._pending.values()).most_common(1)), ("", 0))
        crowded_address = address if address_is_full else busiest if count > _CONNECTIONS_PER_BROWSER else ""
        candidates = (protocol for protocol, client in self._pending.items() if crowded_address in ("", client))
        oldest = next(candidates, None)
        if oldest is None:
            return False
        oldest.abort()
        return True

    def _mark_active(self, protocol: _LimitedProtocol, user: str) -> None:
        if protocol in self._pending and Counter(self._authenticated.values())[user] < self._max_per_user:
            del self._pending[protocol]
            self._authenticated[protocol] = user

    def _release(self, address: str, protocol: _LimitedProtocol) -> None:
        self._pending.pop(protocol, None)
        self._authenticated.pop(protocol, None)
        self._count(address, -1)

    def _count(self, address: str, change: int) -> None:
        self.connection_count += change
        self._per_address[address] += change
        if not self._per_address[address]:
            del self._per_address[address]


def address_key(address: str) -> str:
    """Return what counts as one client address. A host usually has a whole /64 of IPv6 (RFC 6177)."""
    ip = ipaddress.ip_address(address.partition("%")[0])
    if isinstance(ip, ipaddress.IPv4Address):
        return address
    return str(ip.ipv4_mapped or ipaddress.IPv6Network((int(ip) >> 64 << 64, 64)))
