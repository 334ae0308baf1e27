"""Transports of several members in one process, on the loopback interface, and test connections to them."""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Iterator

import pytest

from girginosvm.raft.conf_state import ConfState, initial_conf_state
from girginosvm.raft.transport.network import PeerConnected, PeerDisconnected, TransportEvent
from girginosvm.raft.transport.tls_files import Address, TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport
from tests.support.certificates import Authority
from tests.support.memory_state_machine import LOG

TIMEOUT_S = 30.0


def create_conf(addresses: dict[str, Address], *voters: str) -> tuple[ConfState, frozenset[str]]:
    """The member list with these addresses, and its electable members. All vote by default."""
    conf_state = initial_conf_state(
        {name: f"{address.host}:{address.port}" for name, address in addresses.items()},
        frozenset(voters or addresses),
    )
    return conf_state, conf_state.electable


class TransportHarness:
    """The transports `ends` of several members, polled in turn, and their `events`."""

    def __init__(self, authority: Authority, *members: str) -> None:
        self.ends = {
            name: TlsTransport(name, Address("127.0.0.1", 0), authority.credentials(name), LOG, handshake_s=2.0)
            for name in members
        }
        self.events: dict[str, list[TransportEvent]] = {name: [] for name in members}
        addresses = {name: Address("127.0.0.1", end.port) for name, end in self.ends.items()}
        for end in self.ends.values():
            end.set_members(*create_conf(addresses))

    def until(self, done: Callable[[], bool]) -> None:
        """Poll until `done()` is true. AssertionError after a timeout."""
        end_s = time.monotonic() + TIMEOUT_S
        while not done():
            assert time.monotonic() < end_s, self.events
            for name, end in self.ends.items():
                self.events[name] += end.poll(0.002)

    def up(self) -> None:
        """Wait until all members are connected."""
        count = len(self.ends) - 1
        self.until(
            lambda: all(
                sum(isinstance(event, PeerConnected) for event in events) >= count for events in self.events.values()
            )
        )

    def close(self) -> None:
        for end in self.ends.values():
            end.close()


def connections(harness: TransportHarness) -> set[frozenset[str]]:
    """The connections that exist according to both sides."""
    up = set()
    for name, events in harness.events.items():
        for event in events:
            match event:
                case PeerConnected(peer):
                    up.add((name, peer))
                case PeerDisconnected(peer):
                    up.discard((name, peer))
    return {frozenset(pair) for pair in up if pair[::-1] in up}


def dial(harness: TransportHarness, credentials: TlsFiles | None = None, **limits: ssl.TLSVersion) -> ssl.SSLSocket:
    """Connect to n1, with or without a certificate. The handshake may have failed on the other side."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if credentials is not None:
        context.load_cert_chain(credentials.certificate_and_key)
    for name, version in limits.items():
        setattr(context, name, version)
    sock = context.wrap_socket(
        socket.create_connection(("127.0.0.1", harness.ends["n1"].port)), do_handshake_on_connect=False
    )
    sock.setblocking(False)
    end_s = time.monotonic() + TIMEOUT_S
    while time.monotonic() < end_s:
        try:
            sock.do_handshake()
            break
        except ssl.SSLWantReadError, ssl.SSLWantWriteError:
            harness.events["n1"] += harness.ends["n1"].poll(0.01)
    return sock


def is_closed(harness: TransportHarness, sock: socket.socket) -> bool:
    """Wait until the other side closes this connection. False after a timeout."""
    sock.setblocking(False)
    end_s = time.monotonic() + TIMEOUT_S
    while time.monotonic() < end_s:
        harness.events["n1"] += harness.ends["n1"].poll(0.01)
        try:
            if sock.recv(65536) == b"":
                return True
        except ssl.SSLWantReadError, BlockingIOError:
            continue
        except OSError:
            return True
    return False


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("pki"))


@pytest.fixture
def harness(authority: Authority) -> Iterator[TransportHarness]:
    members = TransportHarness(authority, "n1", "n2", "n3")
    yield members
    members.close()


@pytest.fixture
def pair(authority: Authority) -> Iterator[TransportHarness]:
    """n1, which knows a member n2. The test connects as n2."""
    members = TransportHarness(authority, "n1")
    members.ends["n1"].set_members(*create_conf({"n1": Address("127.0.0.1", 1), "n2": Address("127.0.0.1", 1)}))
    yield members
    members.close()
