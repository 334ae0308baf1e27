"""One TLS connection of a migration, which passes the data of a local socket on in both directions.

OpenSSL works on buffers here. On a socket it would make a system call or two for each record of 16 KiB.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from girginosvm.core.system import linux_calls
from girginosvm.hypervisor.migration.rate_limit import RateLimit

_CHUNK_BYTES: Final = 256 * 1024
_RECORD_BYTES: Final = 16 * 1024
# As long as libvirt waits for the other libvirt. It also limits how long the target may accept no data at all.
_DEAD_PEER_S: Final = 30
_KEEPALIVE_S: Final = 5
_CLOSE_TIMEOUT_S: Final = 10.0


class TlsConnection:
    """Completes the handshake on a connected socket, which the caller closes. All methods can raise OSError."""

    def __init__(self, connection: socket.socket, context: ssl.SSLContext) -> None:
        _set_tcp_options(connection)
        self._socket = connection
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        is_server = context.protocol == ssl.PROTOCOL_TLS_SERVER
        self._tls: Any = context.wrap_bio(self._incoming, self._outgoing, server_side=is_server)
        self._lock = threading.Lock()  # OpenSSL does not allow two threads on one connection
        self._complete(self._tls.do_handshake)
        self.peer_certificate = self._tls.getpeercert()

    def read_line(self, max_bytes: int) -> str:
        """Read a line, and nothing of what follows."""
        line = b""
        while len(line) < max_bytes and (byte := self._complete(lambda: self._tls.read(1))) not in (b"", b"\n"):
            line += byte
        return line.decode(errors="replace")

    def send(self, data: bytes | memoryview) -> None:
        """Send all of the data."""
        with self._lock:
            while data:
                data = data[self._tls.write(data) :]
            encrypted = self._outgoing.read()
        self._socket.sendall(encrypted)

    def relay(self, local: socket.socket, limit: RateLimit | None = None) -> None:
        """Copy both ways until one side closes or fails, and announce that to the other one. ``limit`` is for sending.

        The other side gets some time to close, too: closing a socket with unread data could discard sent data.
        """
        self._socket.settimeout(None)
        ended = threading.Semaphore(0)

        def run(copy: Callable[[socket.socket], None], destination: socket.socket) -> None:
            try:
                with contextlib.suppress(OSError):  # also ssl.SSLError
                    copy(local)
                with contextlib.suppress(OSError):
                    destination.shutdown(socket.SHUT_WR)
            finally:
                ended.release()

        for direction in ((partial(self._copy_from, limit=limit), self._socket), (self._copy_to, local)):
            threading.Thread(target=run, args=direction, daemon=True).start()
        ended.acquire()
        ended.acquire(timeout=_CLOSE_TIMEOUT_S)

    def _complete(self, step: Callable[[], Any]) -> Any:
        """Repeat a call of OpenSSL until it has all that it needs from the peer."""
        while True:
            try:
                with contextlib.suppress(ssl.SSLWantReadError):
                    return step()
            finally:
                if self._outgoing.pending:
                    self._socket.sendall(self._outgoing.read())
            if not self._incoming.write(self._socket.recv(_RECORD_BYTES)):
                raise ConnectionError("the peer has closed the connection")

    def _copy_from(self, local: socket.socket, limit: RateLimit | None) -> None:
        buffer = memoryview(bytearray(_CHUNK_BYTES))
        while count := local.recv_into(buffer):
            if limit:
                limit.wait(count)
            self.send(buffer[:count])

    def _copy_to(self, local: socket.socket) -> None:
        # Beside a chunk, there is room for the beginning of a record that came with the one before.
        buffer = memoryview(bytearray(_CHUNK_BYTES + 2 * _RECORD_BYTES))
        count = 0
        while True:  # the first data may have come with the first line
            if count := self._decrypt(buffer, count):
                local.sendall(buffer[:count])
            if not (count := self._socket.recv_into(buffer, _CHUNK_BYTES)):
                return

    def _decrypt(self, buffer: memoryview, count: int) -> int:
        """Replace the bytes that were received into a buffer by the data of all complete records; return its length."""
        length = 0
        with self._lock, contextlib.suppress(ssl.SSLWantReadError):
            self._incoming.write(buffer[:count])
            while read := self._tls.read(_RECORD_BYTES, buffer[length:]):
                length += read
        return length


def _set_tcp_options(connection: socket.socket) -> None:
    """Send small messages at once, keep queues short, and close when the peer does not answer any more (tcp(7)).

    QEMU has no timeout of its own. It would wait a quarter of an hour for a lost link, possibly with a paused guest.
    """
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in (
        (socket.TCP_NODELAY, 1),
        (linux_calls.TCP_NOTSENT_LOWAT, 2 * _CHUNK_BYTES),  # the paused guest waits for what QEMU believes to be sent
        (socket.TCP_USER_TIMEOUT, 1000 * _DEAD_PEER_S),
        (socket.TCP_KEEPIDLE, _KEEPALIVE_S),
        (socket.TCP_KEEPINTVL, _KEEPALIVE_S),
    ):
        connection.setsockopt(socket.IPPROTO_TCP, option, value)
    # The default, CUBIC, fills the queue of a switch, in which leases, probes and replicated writes would then wait.
    with contextlib.suppress(OSError):  # the kernel lacks the module
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"bbr")
