"""Carries the connections of libvirt, QEMU and the agent from one node to another over TLS while a VM migrates.

Each of both nodes runs one process for a migration. On the source it listens on Unix sockets, to which the local
libvirt and QEMU connect. On the target it listens on a TCP port, and connects to the sockets of libvirt and QEMU there.
Both sides show their certificate from the cluster's CA, and accept only the member that they expect. The first line of
a connection names the socket.

It is a process of its own, because it copies gigabytes while the agent answers requests. It ends with the agent.
Each connection gets a child process, because the threads of one interpreter would wait for each other.
"""

from __future__ import annotations

import contextlib
import errno
import os
import select
import signal
import socket
import ssl
import stat
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import msgspec

from girginosvm.core.host.probes import PROBE_PORT
from girginosvm.core.ids import member_from_certificate
from girginosvm.core.system.child_process import exit_with_parent
from girginosvm.core.system.tls_without_expiry import ignore_expiry
from girginosvm.hypervisor import selinux
from girginosvm.hypervisor.migration.deduplication import deduplicated
from girginosvm.hypervisor.migration.rate_limit import RateLimit
from girginosvm.hypervisor.migration.socket_buffers import enlarge_send_buffer
from girginosvm.hypervisor.migration.tls_connection import TlsConnection

PORTS: Final = range(49152, PROBE_PORT)
LIBVIRT_SOCKET: Final = "libvirt"  # the name of the connection that controls the target's libvirt
LOG_SOCKET: Final = "log"  # the connection between both agents that carries the serial console log
SNAPSHOTS_SOCKET: Final = "snapshots"  # likewise
DETACHED_SOCKET: Final = "detached"  # likewise, for the disks that a running guest does not have
END_LIMIT_SIGNAL: Final = signal.SIGUSR1  # for the source
_DISKS_SOCKET: Final = "disks"
_DEDUPLICATED: Final = "deduplicated-disks"  # names a connection to that socket which has the frames of deduplication
_HANDSHAKE_TIMEOUT_S: Final = 10.0
_TRIAL_TIMEOUT_S: Final = 2.0  # TCP repeats a lost first packet after a second
_LIVE_BUFFER_BYTES: Final = 256 * 1024  # a paused guest waits for what is buffered
_MAX_NAME_BYTES: Final = 32
_MAX_CONNECTIONS: Final = 256
_ACCEPT_RETRY_S: Final = 0.1

_Listeners = dict[socket.socket, Callable[[socket.socket], None]]  # each with the handler of its connections


class ChannelSettings(msgspec.Struct, frozen=True, kw_only=True):
    """``sockets`` has the Unix socket of each connection, by name. The target has no ``port`` and ``host`` is the
    address on which it listens; the source connects to both. ``replication_host`` is the target's address on the
    replication network. ``snapshot_disks`` are the disks of a VM whose snapshots are sent before QEMU connects.
    ``disks_mib_s`` limits the sum of the disks that QEMU sends; 0 is no limit."""

    parent: int
    ca: str
    certificate: str
    cluster: str
    peer: str  # id of the other member
    sockets: dict[str, str]
    host: str
    replication_host: str = ""
    port: int = 0
    snapshot_disks: tuple[str, ...] = ()
    disks_mib_s: int = 0


def main() -> int:
    """Read the settings from standard input, print port and address when all listens, and run until killed."""
    settings = msgspec.json.decode(sys.stdin.buffer.read(), type=ChannelSettings)
    exit_with_parent(settings.parent)
    context = _create_context(settings, server=not settings.port)
    if settings.port:
        host, port = _choose_host(settings, context), settings.port
        listeners = _listen_for_libvirt(settings, context, host)
    else:
        listeners = _listen_for_source(settings, context)
        host, port = next(iter(listeners)).getsockname()[:2]
    sys.stdout.write(f"{port}\n{host}\n")
    sys.stdout.flush()
    _accept_all(listeners)


def _listen_for_source(settings: ChannelSettings, context: ssl.SSLContext) -> _Listeners:
    """Listen on the first free port of the range."""
    for port in PORTS:
        try:
            listeners = [_listen_on(settings.host, port)]
            break
        except OSError as error:
            if error.errno != errno.EADDRINUSE:
                raise
    else:
        raise SystemExit(f"all ports from {PORTS[0]} to {PORTS[-1]} are in use")
    if settings.replication_host:
        with contextlib.suppress(OSError):  # the first one has all addresses, or the host has lost this one
            listeners.append(_listen_on(settings.replication_host, port))

    def accept(connection: socket.socket) -> None:
        connection.settimeout(_HANDSHAKE_TIMEOUT_S)
        peer = _authenticate(connection, context, settings)
        name = peer.read_line(_MAX_NAME_BYTES)
        path = settings.sockets.get(_DISKS_SOCKET if name == _DEDUPLICATED else name)
        if path is not None:
            with socket.socket(socket.AF_UNIX) as local:
                local.connect(path)
                _carry(name, local, peer, settings)

    return dict.fromkeys(listeners, accept)


def _listen_on(host: str, port: int) -> socket.socket:
    return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)


def _listen_for_libvirt(settings: ChannelSettings, context: ssl.SSLContext, host: str) -> _Listeners:
    """Listen on all Unix sockets."""
    limit = RateLimit(settings.disks_mib_s) if settings.disks_mib_s else None
    signal.signal(END_LIMIT_SIGNAL, lambda *_: limit.end() if limit else None)

    def accept(name: str, local: socket.socket) -> None:
        with socket.create_connection((host, settings.port), timeout=_HANDSHAKE_TIMEOUT_S) as connection:
            peer = _authenticate(connection, context, settings)
            kind = _DEDUPLICATED if name == _DISKS_SOCKET and settings.snapshot_disks else name
            peer.send(f"{kind}\n".encode())
            _carry(kind, local, peer, settings, limit if name == _DISKS_SOCKET else None)

    return {_listen_at(name, path): partial(accept, name) for name, path in settings.sockets.items()}


def _choose_host(settings: ChannelSettings, context: ssl.SSLContext) -> str:
    """Return the target's address on the replication network if it answers there now, or else its usual one."""
    if settings.replication_host:
        address = (settings.replication_host, settings.port)
        with contextlib.suppress(OSError), socket.create_connection(address, timeout=_TRIAL_TIMEOUT_S) as connection:
            _authenticate(connection, context, settings)
            return settings.replication_host
    return settings.host


def _listen_at(name: str, path: str) -> socket.socket:
    Path(path).unlink(missing_ok=True)
    # QEMU must not reach the target's libvirt, with which it could do anything there.
    is_for_qemu = name not in (LIBVIRT_SOCKET, LOG_SOCKET, SNAPSHOTS_SOCKET, DETACHED_SOCKET)
    listener = selinux.create_socket_for_qemu() if is_for_qemu else socket.socket(socket.AF_UNIX)
    os.fchmod(listener.fileno(), stat.S_IRUSR | stat.S_IWUSR)  # the mode that bind() gives the file
    listener.bind(path)
    owner = os.stat(Path(path).parent)  # QEMU's user, which connects itself, or root
    # QEMU's user can replace files in its directory, also by a link to a file of root.
    os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
    listener.listen()
    return listener


def _authenticate(connection: socket.socket, context: ssl.SSLContext, settings: ChannelSettings) -> TlsConnection:
    """Begin TLS. Raises OSError unless the peer is the other node of this migration."""
    peer = TlsConnection(connection, context)
    if member_from_certificate(peer.peer_certificate, settings.cluster) != settings.peer:
        raise PermissionError("the peer is another member")
    return peer


def _carry(
    name: str, local: socket.socket, peer: TlsConnection, settings: ChannelSettings, limit: RateLimit | None = None
) -> None:
    if name in (SNAPSHOTS_SOCKET, DETACHED_SOCKET):
        enlarge_send_buffer(local)
    else:
        enlarge_send_buffer(local, _LIVE_BUFFER_BYTES)
    if name == _DEDUPLICATED:
        with deduplicated(local, settings.snapshot_disks, is_target=not settings.port) as frames:
            peer.relay(frames, limit)
    else:
        peer.relay(local, limit)


def _create_context(settings: ChannelSettings, *, server: bool) -> ssl.SSLContext:
    context = ignore_expiry(ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT))
    context.check_hostname = False  # the member in the certificate is checked instead
    context.verify_mode = ssl.CERT_REQUIRED
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_verify_locations(settings.ca)
    context.load_cert_chain(settings.certificate)
    if server:
        context.num_tickets = 0
    return context


def _accept_all(listeners: _Listeners) -> NoReturn:
    """Handle each connection in a child process. Those above the limit wait in the queue of their listener."""
    parent, children = os.getpid(), 0
    for listener in listeners:
        listener.setblocking(False)
    while True:
        for listener in select.select(list(listeners), (), ())[0]:
            while children and os.waitpid(-1, os.WNOHANG if children < _MAX_CONNECTIONS else 0)[0]:
                children -= 1
            try:
                with listener.accept()[0] as connection:
                    if not os.fork():
                        _run_child(parent, listeners, partial(listeners[listener], connection))
                children += 1
            except OSError:  # the peer has given up, or there is no free descriptor or process
                time.sleep(_ACCEPT_RETRY_S)


def _run_child(parent: int, listeners: _Listeners, handle: Callable[[], None]) -> NoReturn:
    """Handle one connection and exit, also after an error: libvirt reports why a connection has ended early."""
    try:
        exit_with_parent(parent)
        for listener in listeners:
            listener.close()
        handle()
    finally:
        os._exit(0)
