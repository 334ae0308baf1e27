"""Errors of one peer or of the host close a connection, but never stop the transport."""

from __future__ import annotations

import contextlib
import os
import resource
import socket
import time
from collections.abc import Iterator

import pytest

from girginosvm.raft import messages
from girginosvm.raft.conf_state import ConfState, initial_conf_state
from girginosvm.raft.messages import MAX_FRAME_BYTES
from girginosvm.raft.transport.network import MessageReceived, PeerConnected, PeerDisconnected
from girginosvm.raft.transport.tls_files import Address
from tests.support.certificates import Authority
from tests.support.transport_harness import TransportHarness, authority, connections, create_conf, dial, pair

__all__ = ["authority", "pair"]


def set_members(harness: TransportHarness, **others: str) -> None:
    """Tell each member the addresses of all members, and those of `others`."""
    addresses = {name: f"127.0.0.1:{end.port}" for name, end in harness.ends.items()} | others
    for end in harness.ends.values():
        end.set_members(initial_conf_state(addresses, set(addresses)), frozenset(addresses))


@contextlib.contextmanager
def no_free_descriptor() -> Iterator[None]:
    """This process cannot open any more files."""
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    free = os.dup(0)
    os.close(free)
    resource.setrlimit(resource.RLIMIT_NOFILE, (free, limits[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)


@pytest.mark.parametrize(
    "address", ["[fe80::1%nosuch0]:1995", "[fe80::1%\0]:1995", "[fe80::1]:1995", "255.255.255.255:1995", "0.0.0.0:1995"]
)
def test_undiallable_address_does_not_affect_other_peers(authority: Authority, address: str) -> None:
    """Fails if polling raises an error, or n1 and n2 do not connect within 30 s, when a third member has this
    address."""
    harness = TransportHarness(authority, "a1", "n1", "n2")
    harness.ends.pop("a1").close()  # nothing listens on its port now
    set_members(harness, a0=address)
    harness.until(lambda: frozenset(("n1", "n2")) in connections(harness))
    harness.close()


def test_host_without_ipv6_connects_to_ipv4_peers(authority: Authority, monkeypatch: pytest.MonkeyPatch) -> None:
    """Fails if polling raises an error, or n1 and n2 do not connect within 30 s, when a third member has an IPv6
    address and no IPv6 socket can be created."""
    create_socket = socket.socket

    def without_ipv6(family: int = socket.AF_INET, *rest: object, **more: object) -> socket.socket:
        if family == socket.AF_INET6:
            raise OSError(97, "Address family not supported by protocol")
        return create_socket(family, *rest, **more)  # type: ignore[arg-type]

    harness = TransportHarness(authority, "n1", "n2")
    monkeypatch.setattr(socket, "socket", without_ipv6)
    set_members(harness, a0="[2001:db8::1]:1995")
    harness.until(lambda: frozenset(("n1", "n2")) in connections(harness))
    monkeypatch.undo()
    harness.close()


def test_lack_of_file_descriptors_only_delays_new_connections(pair: TransportHarness, authority: Authority) -> None:
    n1, n2 = pair.ends["n1"], authority.credentials("n2")
    sock = dial(pair, n2)
    pair.until(lambda: PeerConnected("n2") in pair.events["n1"])
    n1.set_members(*create_conf({name: Address("127.0.0.1", 1) for name in ("n0", "n1", "n2")}))  # n0 is to be dialled
    waiting = socket.socket()
    waiting.setblocking(False)
    with no_free_descriptor():
        waiting.connect_ex(("127.0.0.1", n1.port))
        for _ in range(5):
            pair.events["n1"] += n1.poll(0.01)
        started = time.thread_time()
        for _ in range(20):
            pair.events["n1"] += n1.poll(0.01)
        assert not n1.has_buffered_input
        assert time.thread_time() - started < 0.15  # the connection that cannot be accepted does not end the polls
        n1.send("n2", b"still here")
    assert PeerDisconnected("n2") not in pair.events["n1"]
    second = dial(pair, n2)
    pair.until(lambda: pair.events["n1"].count(PeerConnected("n2")) == 2)
    for connection in (sock, waiting, second):
        connection.close()


def test_stopped_member_accepts_and_dials_no_connection(authority: Authority) -> None:
    harness = TransportHarness(authority, "n1", "n2", "n3")
    harness.up()
    port = harness.ends["n1"].port
    harness.ends["n1"].set_members(ConfState(()), frozenset())
    harness.until(lambda: connections(harness) == {frozenset(("n2", "n3"))})
    counts = {name: len(events) for name, events in harness.events.items()}
    end_s = time.monotonic() + 1.5  # by then all peers have dialled again
    harness.until(lambda: time.monotonic() > end_s)
    assert {name: events[counts[name] :] for name, events in harness.events.items()} == {"n1": [], "n2": [], "n3": []}
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))
    harness.close()


def test_frames_of_a_replaced_connection_are_dropped(pair: TransportHarness, authority: Authority) -> None:
    n2 = authority.credentials("n2")
    old = dial(pair, n2)
    pair.until(lambda: PeerConnected("n2") in pair.events["n1"])
    frame = messages.encode(1, messages.HigherTerm())
    frame = len(frame).to_bytes(4) + frame
    old.setblocking(True)
    old.sendall(frame * (16_000 // len(frame)))  # they arrive at once, and one poll processes a part of them
    pair.until(lambda: MessageReceived("n2", frame[4:]) in pair.events["n1"])
    new = dial(pair, n2)
    pair.until(lambda: pair.events["n1"].count(PeerConnected("n2")) == 2)
    for _ in range(5):
        pair.events["n1"] += pair.ends["n1"].poll(0.01)
    events = pair.events["n1"]
    later_events = events[events.index(PeerDisconnected("n2")) :]
    assert not any(isinstance(event, MessageReceived) for event in later_events)
    old.close()
    new.close()


def test_full_send_buffer_is_sent_before_the_connection_is_closed(authority: Authority) -> None:
    """So each connection lets the peer make progress. Otherwise it would never catch up."""
    harness = TransportHarness(authority, "n1", "n2")
    harness.up()
    for _ in range(40):
        harness.ends["n1"].send("n2", bytes(MAX_FRAME_BYTES))
    harness.until(lambda: PeerDisconnected("n1", True) in harness.events["n2"])
    sizes = [len(event.data) for event in harness.events["n2"] if isinstance(event, MessageReceived)]
    assert sum(sizes) >= 48 * 1024 * 1024
    harness.until(lambda: harness.events["n2"].count(PeerConnected("n1")) == 2)
    harness.close()
