"""Connections between members over mutual TLS 1.3, in one thread with epoll(7).

The URI in a peer's certificate, signed by the cluster's own CA, tells which member it is. Nothing is read from a peer
before it is authenticated as a member: unencrypted connections, other CAs and removed members fail in the handshake.
`Dialer` decides which members connect to each other.
"""

from __future__ import annotations

import contextlib
import errno
import os
import select
import socket
import ssl
import time
from collections.abc import Set
from functools import lru_cache
from typing import Final

from girginosvm.core.ids import member_from_certificate
from girginosvm.core.logger import Logger
from girginosvm.core.parsing.host_port import unreachable_reason
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.transport import tls_connection
from girginosvm.raft.transport.dialer import Dialer, replaces_existing
from girginosvm.raft.transport.network import MessageReceived, PeerConnected, PeerDisconnected, TransportEvent
from girginosvm.raft.transport.tls_connection import Connection
from girginosvm.raft.transport.tls_files import NO_ADDRESS, Address, TlsFiles

_RECORD_BYTES: Final = 16 * 1024  # maximum of one TLS record (RFC 8446, section 5.1)
# Read from one connection before the next one. Two limits: a malicious member can send chunks of 3 bytes, or frames of
# 8 bytes. A leader whose step takes 250 ms loses its leadership.
_MAX_BYTES_PER_POLL: Final = 512 * 1024
_MAX_FRAMES_PER_POLL: Final = 256
_MAX_SEND_BUFFER_BYTES: Final = 64 * 1024 * 1024
_HANDSHAKE_S: Final = 3.0
_MAX_UNAUTHENTICATED: Final = 64  # or the number of members: all observers dial a voter that has just started
_MAX_HANDSHAKES_PER_POLL: Final = 8  # each takes a millisecond or more, and heartbeats must go on
_MAX_ACCEPTS_PER_POLL: Final = 64
_REJECTION_LOG_INTERVAL_S: Final = 30.0
_SEND_STALL_S: Final = 3.0  # without a sent byte, before a connection with a full send buffer is closed
_ACCEPT_PAUSE_S: Final = 1.0  # after the process had no file descriptor left
_NO_RESOURCES: Final = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
_WOULD_BLOCK: Final = (ssl.SSLWantReadError, ssl.SSLWantWriteError, BlockingIOError)
_PEER_GONE: Final = (ConnectionError, ssl.SSLEOFError)  # the peer's process has probably ended


def _now_ms() -> int:
    return time.monotonic_ns() // 1_000_000


@lru_cache(maxsize=2048)  # each change of members asks for all of them again
def _dial_address(text: str) -> Address:
    """An address that cannot be dialled must not cause an error: every member reads it from the log. Its member can
    connect like any other."""
    return NO_ADDRESS if unreachable_reason(text) else Address.parse(text)


class TlsTransport:
    """The network of one member. All methods but `wake` belong to the thread that polls."""

    def __init__(
        self, member: str, listen: Address, tls_files: TlsFiles, log: Logger, *, handshake_s: float = _HANDSHAKE_S
    ) -> None:
        self._member = member
        self._handshake_s = handshake_s
        self._log = log
        self._members: dict[str, Address] = {}
        self._connections: dict[str, Connection] = {}  # authenticated, one for each member
        self._connecting: dict[str, Connection] = {}
        self._unauthenticated: dict[Connection, None] = {}  # accepted ones, the oldest first
        self._dialer = Dialer(member)
        self._next_warning_s: dict[tuple[str, str], float] = {}  # by event and member
        self._overfull: set[Connection] = set()  # closed as soon as their send buffer is empty
        self._buffered: set[Connection] = set()  # with input that epoll does not report
        self._events: list[TransportEvent] = []
        self._epoll = select.epoll()
        self._by_fd: dict[int, Connection] = {}
        self._cluster = tls_files.cluster
        self.reload_certificates(tls_files.create_context(server=True), tls_files.create_context(server=False))
        family = socket.AF_INET6 if ":" in listen.host else socket.AF_INET
        self._listener = socket.create_server((listen.host, listen.port), family=family, backlog=512)
        self._listener.setblocking(False)
        self._accept_again_s: float | None = None  # end of a pause
        self._epoll.register(self._listener, select.EPOLLIN)
        self._wake_read_fd, self._wake_write_fd = os.pipe()
        self._wake_pending = False
        for fd in (self._wake_read_fd, self._wake_write_fd):
            os.set_blocking(fd, False)
        self._epoll.register(self._wake_read_fd, select.EPOLLIN)

    def fileno(self) -> int:
        """A file descriptor that is readable when `poll` has something to do."""
        return self._epoll.fileno()

    @property
    def has_buffered_input(self) -> bool:
        """The next poll returns events even if `fileno` is not readable."""
        return bool(self._buffered or self._events)

    @property
    def port(self) -> int:
        """The port where this member listens."""
        return int(self._listener.getsockname()[1])

    def reload_certificates(self, server: ssl.SSLContext, client: ssl.SSLContext) -> None:
        """Use these certificates for new connections."""
        self._server_context, self._client_context = server, client

    def set_members(self, conf_state: ConfState, electable: Set[str], inbound_only: Set[str] = frozenset()) -> None:
        """Accept these members and connect to those that are needed. Close all other connections.

        Members in `inbound_only` may connect, but are not dialled. An empty member list means that this member has
        stopped: it does not listen any more.
        """
        if not conf_state.members:
            self._listener.close()  # removes it from epoll, too: peers get an error at once
        self._members = {
            member.id: _dial_address(member.address) for member in conf_state.members if member.id != self._member
        }
        not_dialled = inbound_only | {peer for peer, address in self._members.items() if address == NO_ADDRESS}
        busy = {*self._connections, *self._connecting}
        self._dialer.set_members(self._members, electable, busy, _now_ms(), not_dialled)
        for peer in [peer for peer in self._connections if peer not in self._members]:
            self.disconnect(peer, "it was removed from the cluster")
        outgoing = (peer for peer, connection in self._connections.items() if connection.outgoing)
        for peer in self._dialer.unneeded([*self._connecting, *outgoing]):
            for connection in filter(None, (self._connections.get(peer), self._connecting.get(peer))):
                self._close_connection(connection, "not needed: neither of the two nodes can lead")

    def wake(self) -> None:
        """End the current poll, or the next one. May be called from any thread."""
        if not self._wake_pending:
            self._wake_pending = True
            with contextlib.suppress(OSError):  # the pipe is full, so poll ends anyway; or it is closed
                os.write(self._wake_write_fd, b"x")

    def send(self, peer: str, frame: bytes) -> None:
        connection = self._connections.get(peer)
        if connection is None or connection in self._overfull:
            return
        if len(connection.send_buffer) + len(frame) > _MAX_SEND_BUFFER_BYTES:
            # Frames must arrive in order, so the connection has to be closed. But not before the buffer is sent: a
            # member with a slow connection that lacks more than this would otherwise never catch up.
            connection.deadline_s = time.monotonic() + _SEND_STALL_S
            self._overfull.add(connection)
            return
        connection.send_buffer += len(frame).to_bytes(4) + frame
        self._send_buffered(connection)

    def disconnect(self, peer: str, reason: str) -> None:
        connection = self._connections.get(peer)
        if connection is not None:
            self._close_connection(connection, reason)

    def poll(self, timeout_s: float) -> list[TransportEvent]:
        """Return the events since the last call. Waits for one at most `timeout_s`."""
        self._resume_accepting()
        self._dial_peers()
        if self._events or self._buffered:
            timeout_s = 0.0
        buffered, self._buffered = self._buffered, set()
        handshakes_left = _MAX_HANDSHAKES_PER_POLL
        for fd, mask in self._epoll.poll(max(0.0, timeout_s)):
            connection = self._by_fd.get(fd)
            if connection is not None and connection.authenticated:
                buffered.discard(connection)
                self._on_ready(connection, mask)
            elif connection is not None:
                handshakes_left -= 1
                if handshakes_left >= 0:  # epoll reports the others again
                    self._handshake(connection)
            elif fd == self._wake_read_fd:
                with contextlib.suppress(BlockingIOError):
                    os.read(self._wake_read_fd, 4096)
                self._wake_pending = False  # before the caller processes what it was woken for
            elif fd == self._listener.fileno():
                self._accept()
        for connection in buffered:
            # A connection may have been closed in this poll, and replaced by another one of the same member.
            if connection.authenticated:
                self._receive(connection)
        if self._unauthenticated or self._connecting or self._overfull:
            self._close_expired()
        events, self._events = self._events, []
        return events

    def close(self) -> None:
        """Close all connections and stop listening."""
        for connection in [*self._connections.values(), *self._connecting.values(), *self._unauthenticated]:
            self._close_connection(connection, "this node is stopping")
        self._listener.close()
        self._epoll.close()
        os.close(self._wake_read_fd)
        os.close(self._wake_write_fd)

    def _set_epoll_mask(self, connection: Connection, mask: int) -> None:
        if connection.epoll_mask == mask:
            return
        if connection.epoll_mask:
            self._epoll.modify(connection.sock, mask)
        else:
            self._epoll.register(connection.sock, mask)
            self._by_fd[connection.sock.fileno()] = connection
        connection.epoll_mask = mask

    def _unregister(self, connection: Connection) -> None:
        if connection.epoll_mask:
            del self._by_fd[connection.sock.fileno()]
            self._epoll.unregister(connection.sock)
            connection.epoll_mask = 0

    # Establishing and closing connections.

    def _dial_peers(self) -> None:
        """Dial the peers that are due. An error concerns one peer only: it is a failed attempt."""
        for peer in self._dialer.peers_to_dial(_now_ms()):
            try:
                self._connecting[peer] = self._dial(peer)
            except OSError as error:  # no such address on this host, no file descriptor, no IPv6
                self._warn("raft.not-dialled", peer, fault=str(error))
                self._dialer.on_disconnected(peer, _now_ms())

    def _dial(self, peer: str) -> Connection:
        connection = tls_connection.dial(peer, self._members[peer], self._handshake_s)
        try:
            self._set_epoll_mask(connection, select.EPOLLOUT)
        except OSError:
            connection.sock.close()
            raise
        return connection

    def _warn(self, event: str, member: str, **fields: object) -> None:
        """Log a warning at most once in `_REJECTION_LOG_INTERVAL_S` for each event and member."""
        now = time.monotonic()
        if now >= self._next_warning_s.get((event, member), now):
            self._next_warning_s[event, member] = now + _REJECTION_LOG_INTERVAL_S
            self._log.warning(event, member=member or "?", **fields)

    def _resume_accepting(self) -> None:
        if self._accept_again_s is not None and time.monotonic() >= self._accept_again_s:
            self._accept_again_s = None
            if self._listener.fileno() >= 0:
                self._epoll.register(self._listener, select.EPOLLIN)

    def _accept(self) -> None:
        for _ in range(_MAX_ACCEPTS_PER_POLL):
            try:
                sock, address = self._listener.accept()
            except OSError as error:  # no more connections, or the peer has closed it already
                if error.errno in _NO_RESOURCES:  # the connection stays in the queue, and would end every poll at once
                    self._warn("raft.not-accepted", self._member, fault=str(error))
                    self._epoll.unregister(self._listener)
                    self._accept_again_s = time.monotonic() + _ACCEPT_PAUSE_S
                return
            try:
                sock.setblocking(False)
                tls_connection.set_socket_options(sock)
                tls_sock = self._server_context.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
            except OSError, ValueError:  # the peer has closed it already
                sock.close()
                continue
            if len(self._unauthenticated) >= max(_MAX_UNAUTHENTICATED, len(self._members)):
                self._close_connection(self._connection_to_evict(), "too many unauthenticated connections")
            deadline_s = time.monotonic() + self._handshake_s
            is_known = any(address[0] == member.host for member in self._members.values())
            connection = Connection(tls_sock, "", deadline_s, outgoing=False, from_member_address=is_known)
            try:
                self._set_epoll_mask(connection, select.EPOLLIN)
            except OSError:  # the limit of epoll(7) for this user
                tls_sock.close()
                continue
            self._unauthenticated[connection] = None

    def _connection_to_evict(self) -> Connection:
        """The oldest unauthenticated connection from a host without members, or else the oldest of all. Members need
        only a moment for the handshake."""
        strangers = (connection for connection in self._unauthenticated if not connection.from_member_address)
        return next(strangers, next(iter(self._unauthenticated)))

    def _on_ready(self, connection: Connection, mask: int) -> None:
        if mask & ~select.EPOLLIN:
            self._send_buffered(connection)
        if mask & ~select.EPOLLOUT and connection.authenticated:
            self._receive(connection)

    def _handshake(self, connection: Connection) -> None:
        try:
            if not isinstance(connection.sock, ssl.SSLSocket):  # the TCP connection is established, or has failed
                error = connection.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                if error:
                    raise OSError(error, os.strerror(error))
                self._unregister(connection)
                connection.sock = self._client_context.wrap_socket(connection.sock, do_handshake_on_connect=False)
                self._set_epoll_mask(connection, select.EPOLLIN)
            connection.sock.do_handshake()
        except ssl.SSLWantReadError:
            self._set_epoll_mask(connection, select.EPOLLIN)
        except ssl.SSLWantWriteError:
            self._set_epoll_mask(connection, select.EPOLLOUT)
        except (OSError, ValueError) as error:
            self._close_connection(connection, f"the TLS handshake failed: {error}")
        else:
            member = member_from_certificate(connection.sock.getpeercert(), self._cluster)
            self._on_authenticated(connection, member)

    def _on_authenticated(self, connection: Connection, member: str) -> None:
        if member not in self._members or (connection.outgoing and member != connection.peer):
            self._warn("raft.refused-peer", member, dialled=connection.peer)
            self._close_connection(connection, "it is not a member of the cluster")
            return
        if not self._replace_connection(member, connection):
            self._close_connection(connection, "there is already a connection")
            return
        self._unauthenticated.pop(connection, None)
        self._connecting.pop(member, None)
        connection.peer, connection.authenticated = member, True
        self._connections[member] = connection
        self._dialer.on_connected(member)
        self._set_epoll_mask(connection, select.EPOLLIN)
        self._events.append(PeerConnected(member))
        self._buffered.add(connection)

    def _replace_connection(self, member: str, new: Connection) -> bool:
        """Close the existing connection and the attempt to the same member. False if the existing one must stay."""
        old, attempt = self._connections.get(member), self._connecting.get(member)
        if old is not None:
            if not replaces_existing(self._member, member, old_dialled=old.outgoing, new_dialled=new.outgoing):
                return False
            self._close_connection(old, "replaced by a newer connection")
        if attempt is not None and attempt is not new:
            self._close_connection(attempt, "the other connection was faster")
        return True

    def _close_expired(self) -> None:
        now = time.monotonic()
        for connection in [*self._unauthenticated, *self._connecting.values()]:
            if now >= connection.deadline_s:
                self._close_connection(connection, "the TLS handshake timed out")
        for connection in [connection for connection in self._overfull if now >= connection.deadline_s]:
            self._close_connection(connection, "sending has timed out")

    def _close_connection(self, connection: Connection, reason: str, *, process_gone: bool = False) -> None:
        peer = connection.peer
        self._unregister(connection)
        connection.sock.close()
        self._buffered.discard(connection)
        self._overfull.discard(connection)
        self._unauthenticated.pop(connection, None)
        if self._connecting.get(peer) is connection:
            del self._connecting[peer]
            if peer not in self._connections:
                self._dialer.on_disconnected(peer, _now_ms())
        if connection.authenticated and self._connections.get(peer) is connection:
            del self._connections[peer]
            self._dialer.on_disconnected(peer, _now_ms(), rejected=not connection.has_received)
            if connection.has_received:
                self._log.info("raft.line-ended", member=peer, reason=reason)
            self._events.append(PeerDisconnected(peer, process_gone))
        connection.authenticated = False

    # Sending and receiving.

    def _send_buffered(self, connection: Connection) -> None:
        try:
            connection.send_buffered()
        except _WOULD_BLOCK:
            pass  # epoll reports when the rest can be sent
        except OSError as error:
            if connection.authenticated:
                self._receive(connection)  # what the peer has sent before it closed the connection
            self._close_connection(connection, f"cannot send: {error}", process_gone=isinstance(error, _PEER_GONE))
            return
        if connection in self._overfull:
            connection.deadline_s = time.monotonic() + _SEND_STALL_S
            if not connection.send_buffer:
                self._close_connection(connection, f"more than {_MAX_SEND_BUFFER_BYTES} bytes were waiting to be sent")
                return
        self._set_epoll_mask(connection, select.EPOLLIN | (select.EPOLLOUT if connection.send_buffer else 0))

    def _receive(self, connection: Connection) -> None:
        received_bytes = 0
        connection.frames_left = _MAX_FRAMES_PER_POLL
        try:
            if not self._take_frames(connection):  # left from the last poll
                return
            while received_bytes < _MAX_BYTES_PER_POLL and connection.frames_left:
                data = connection.sock.recv(_RECORD_BYTES)
                if not data:
                    self._close_connection(connection, "closed by the other node", process_gone=True)
                    return
                received_bytes += len(data)
                connection.receive_buffer += data
                if not self._take_frames(connection):
                    return
                is_probably_all = len(data) < _RECORD_BYTES and not tls_connection.has_decrypted_input(connection.sock)
                if is_probably_all and connection.frames_left:
                    return  # trying again costs more than the next poll
            self._buffered.add(connection)
        except _WOULD_BLOCK:
            pass  # epoll reports when there is more
        except OSError as error:
            self._close_connection(connection, f"cannot receive: {error}", process_gone=isinstance(error, _PEER_GONE))

    def _take_frames(self, connection: Connection) -> bool:
        """Turn complete frames into events. False if the connection was closed because of an invalid length."""
        frames = connection.take_frames()
        if frames and not connection.has_received:
            connection.has_received = True
            self._dialer.on_first_message(connection.peer)
        self._events += [MessageReceived(connection.peer, frame) for frame in frames]
        if connection.invalid_length:
            self._close_connection(connection, f"a frame of {connection.invalid_length} bytes")
            return False
        return True
