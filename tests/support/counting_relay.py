"""Counts the connections that clients have open to a server at the same time."""

from __future__ import annotations

import contextlib
import select
import socket
import threading


class CountingRelay:
    """Forwards connections on loopback. ``peak``: the most that were open at once. ``total``: how many there were.

    ``peak_waiting``: the most on which the client had sent something, and the server had not begun its answer."""

    def __init__(self, server_port: int) -> None:
        self._server_port = server_port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets: list[socket.socket] = []
        self.port = self._listener.getsockname()[1]
        self.peak = self.total = self.peak_waiting = 0
        self._waiting: set[socket.socket] = set()
        self._accepting = threading.Thread(target=self._accept, daemon=True)
        self._accepting.start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._accepting.join()
        for each in (self._listener, *self._sockets):
            each.close()

    def _accept(self) -> None:
        clients: list[socket.socket] = []
        with contextlib.suppress(OSError):
            while True:
                client = self._listener.accept()[0]
                clients = [*filter(_is_open, clients), client]
                self.peak, self.total = max(self.peak, len(clients)), self.total + 1
                server = socket.create_connection(("127.0.0.1", self._server_port))
                self._sockets += (client, server)
                for ends in ((client, server), (server, client)):
                    ends[0].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._copy, args=(*ends, client), daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket, client: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                (self._waiting.add if source is client else self._waiting.discard)(client)
                self.peak_waiting = max(self.peak_waiting, len(self._waiting))
                target.sendall(data)
        self._waiting.discard(client)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


def _is_open(client: socket.socket) -> bool:
    """Ask the kernel, since the thread that copies may not have noticed the end yet."""
    poll = select.poll()
    poll.register(client, select.POLLRDHUP)
    return not poll.poll(0)
