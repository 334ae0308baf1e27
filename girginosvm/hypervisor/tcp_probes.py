"""Probes as TCP sockets that never block."""

from __future__ import annotations

import errno
import select
import socket
import struct
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

from girginosvm.core.host.probes import PROBE_PORT, ProbePath

_ANSWERS: Final = (0, errno.ECONNREFUSED)  # 0: a migration of release 0.2.0 may listen on the port
# A route to a host can end with the host. All other errors at the start of a connection are this host's own.
_NO_ROUTE: Final = (errno.ENETUNREACH, errno.EHOSTUNREACH)
_LIFETIME_S: Final = 0.9  # after a second the kernel would send the probe again
_MAX_OPEN: Final = 12  # for each path
_RESET_AT_CLOSE: Final = struct.pack("ii", 1, 0)


class _OpenProbe(NamedTuple):
    connection: socket.socket
    sent_s: float


class TcpProbes:
    """The interface ``Probes``."""

    def __init__(self, port: int = PROBE_PORT) -> None:
        self._port = port
        self._open: dict[tuple[str, ProbePath], list[_OpenProbe]] = {}
        self._answered: set[str] = set()

    def send(self, node: str, paths: Sequence[ProbePath]) -> bool:
        """See ``Probes``."""
        results = [self._send(node, path) for path in paths]
        return any(results)

    def take_answers(self) -> set[str]:
        """See ``Probes``."""
        poll = select.poll()
        for probes in self._open.values():
            for probe in probes:
                poll.register(probe.connection, select.POLLOUT)
        now_s = time.monotonic()
        ended = {descriptor for descriptor, _ in poll.poll(0)}
        for (node, _), probes in self._open.items():
            for probe in list(probes):
                has_ended = probe.connection.fileno() in ended
                if has_ended and probe.connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) in _ANSWERS:
                    self._answered.add(node)
                if has_ended or now_s - probe.sent_s > _LIFETIME_S:
                    probes.remove(probe)
                    probe.connection.close()
        answered, self._answered = self._answered, set()
        return answered

    def close(self) -> None:
        """See ``Probes``."""
        for probes in self._open.values():
            for probe in probes:
                probe.connection.close()
        self._open.clear()

    def _send(self, node: str, path: ProbePath) -> bool:
        try:
            connection = _open_socket(path)
        except OSError:
            return False
        try:
            result = connection.connect_ex((path.destination, self._port))
        except OSError:  # the address is none
            result = errno.EINVAL
        if result != errno.EINPROGRESS:
            connection.close()
            if result in _ANSWERS:
                self._answered.add(node)
            return result in _ANSWERS or result in _NO_ROUTE
        probes = self._open.setdefault((node, path), [])
        if len(probes) >= _MAX_OPEN:  # the oldest ones stay, so that slow answers count too
            probes.pop(_MAX_OPEN // 2).connection.close()
        probes.append(_OpenProbe(connection, time.monotonic()))
        return True


def _open_socket(path: ProbePath) -> socket.socket:
    """Return a socket with the node's own address as its source: the other node drops what comes from strangers."""
    is_ipv6 = ":" in path.destination
    connection = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET)
    try:
        connection.setblocking(False)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_AT_CLOSE)
        if (":" in path.source) == is_ipv6:
            connection.bind((path.source, 0))
    except OSError:
        connection.close()
        raise
    return connection
