"""Connections between members. Data of others is never parsed."""

from __future__ import annotations

import contextlib
import os
import pickle
import socket
import ssl
import struct
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from girginosvm.raft.conf_state import initial_conf_state
from girginosvm.raft.messages import MAX_FRAME_BYTES
from girginosvm.raft.transport.network import MessageReceived, PeerConnected, PeerDisconnected, TransportEvent
from girginosvm.raft.transport.tls_files import Address, TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport
from tests.support.certificates import Authority
from tests.support.memory_state_machine import LOG
from tests.support.ports import free_port
from tests.support.transport_harness import (
    TIMEOUT_S,
    TransportHarness,
    authority,
    connections,
    create_conf,
    dial,
    harness,
    is_closed,
    pair,
)

__all__ = ["authority", "harness", "pair"]


def test_messages_arrive_in_order(harness: TransportHarness) -> None:
    harness.up()
    for number in range(100):
        for name, end in harness.ends.items():
            for peer in harness.ends:
                end.send(peer, f"{name} {number}".encode() * 100)
    harness.until(lambda: all(len(events) == 202 for events in harness.events.values()))
    for name, events in harness.events.items():
        for peer in {"n1", "n2", "n3"} - {name}:
            received = [event.data for event in events if isinstance(event, MessageReceived) and event.peer == peer]
            assert received == [f"{peer} {number}".encode() * 100 for number in range(100)]


def test_largest_frames_are_transferred(harness: TransportHarness) -> None:
    harness.up()
    for _ in range(4):
        harness.ends["n1"].send("n2", bytes(MAX_FRAME_BYTES))
    harness.until(lambda: sum(isinstance(event, MessageReceived) for event in harness.events["n2"]) == 4)
    received = [event for event in harness.events["n2"] if isinstance(event, MessageReceived)]
    assert all(event == MessageReceived("n1", bytes(MAX_FRAME_BYTES)) for event in received)


def test_closed_member_is_reported_and_can_reconnect(harness: TransportHarness, authority: Authority) -> None:
    harness.up()
    port = harness.ends["n1"].port
    harness.ends.pop("n1").close()
    harness.until(lambda: all(PeerDisconnected("n1", True) in harness.events[name] for name in ("n2", "n3")))
    restarted = TlsTransport("n1", Address("127.0.0.1", port), authority.credentials("n1"), LOG)
    harness.ends["n1"], harness.events = restarted, {name: [] for name in ("n1", "n2", "n3")}
    restarted.set_members(*create_conf({name: Address("127.0.0.1", end.port) for name, end in harness.ends.items()}))
    harness.until(lambda: all(PeerConnected("n1") in harness.events[name] for name in ("n2", "n3")))
    restarted.send("n2", b"back")
    harness.until(lambda: MessageReceived("n1", b"back") in harness.events["n2"])
    assert connections(harness) == {
        frozenset(pair) for pair in (("n1", "n2"), ("n1", "n3"))
    }  # the third connection was not interrupted


def test_removed_member_is_disconnected_and_stays_so(harness: TransportHarness) -> None:
    harness.up()
    first = harness.ends["n1"]
    first.set_members(*create_conf({"n2": Address("127.0.0.1", harness.ends["n2"].port)}))
    harness.until(lambda: PeerDisconnected("n3") in harness.events["n1"])
    harness.events["n1"] = []
    end_s = time.monotonic() + 0.5
    harness.until(lambda: time.monotonic() > end_s)
    harness.ends["n3"].send("n1", b"still here")
    assert harness.events["n1"] == []


def test_last_message_arrives_although_the_peer_was_sending(harness: TransportHarness) -> None:
    harness.up()
    first, second = harness.ends["n1"], harness.ends["n2"]
    second.send("n1", b"nobody reads this")
    first.send("n2", b"you are no member any more")
    first.disconnect("n2", "no member any more")
    del harness.ends["n1"]
    for _ in range(3):  # the first one causes a reset
        second.send("n1", b"and I?")
    harness.until(lambda: any(isinstance(event, PeerDisconnected) for event in harness.events["n2"]))
    events = [event for event in harness.events["n2"] if event.peer == "n1"]
    assert events == [
        PeerConnected("n1"),
        MessageReceived("n1", b"you are no member any more"),
        PeerDisconnected("n1", True),
    ]
    first.close()


PICKLED = pickle.dumps(print)


@pytest.mark.parametrize(
    "garbage",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        len(PICKLED).to_bytes(4) + PICKLED,
        bytes(4096),
        b"\xff" * 4096,
        b"\x16\x03\x01\xff\xff",
    ],
)
def test_unencrypted_data_ends_the_handshake(pair: TransportHarness, garbage: bytes) -> None:
    sock = socket.create_connection(("127.0.0.1", pair.ends["n1"].port))
    sock.sendall(garbage + bytes(70_000))
    assert is_closed(pair, sock)
    assert pair.events["n1"] == []


INVALID_CERTIFICATES: dict[str, Callable[[Authority, Path], TlsFiles | None]] = {
    "none": lambda authority, folder: None,
    "another CA": lambda authority, folder: Authority(folder, "foreign").credentials("n2"),
    "unknown member": lambda authority, folder: authority.credentials("n9"),
    "this member itself": lambda authority, folder: authority.credentials("n1"),
    "no member": lambda authority, folder: authority.credentials(),
    "two members": lambda authority, folder: authority.credentials("n2", "n3"),
    "another URI": lambda authority, folder: authority.credentials("n2", uri="urn:girginosvm:panel:"),
    "no URI prefix": lambda authority, folder: authority.credentials("n2", uri=""),
    "longer id": lambda authority, folder: authority.credentials("n2.n3"),
}


@pytest.mark.parametrize("name", sorted(INVALID_CERTIFICATES))
def test_non_member_is_closed_before_parsing(
    pair: TransportHarness, authority: Authority, tmp_path: Path, name: str
) -> None:
    try:
        sock: socket.socket = dial(pair, INVALID_CERTIFICATES[name](authority, tmp_path))
        sock.sendall((5).to_bytes(4) + b"hello")
    except OSError:
        return  # refused by TLS itself
    assert is_closed(pair, sock)
    assert pair.events["n1"] == []


def test_tls_1_2_is_refused(pair: TransportHarness, authority: Authority) -> None:
    with pytest.raises((ssl.SSLError, ConnectionError)):
        dial(pair, authority.credentials("n2"), maximum_version=ssl.TLSVersion.TLSv1_2).getpeercert()
    assert pair.events["n1"] == []


def test_member_is_accepted(pair: TransportHarness, authority: Authority) -> None:
    sock = dial(pair, authority.credentials("n2"))
    sock.sendall((5).to_bytes(4) + b"hello")
    pair.until(lambda: len(pair.events["n1"]) >= 2)
    assert pair.events["n1"] == [PeerConnected("n2"), MessageReceived("n2", b"hello")]
    sock.close()


@pytest.mark.parametrize("days", [-400, 400])
def test_certificate_dates_are_ignored(authority: Authority, days: int) -> None:
    """Otherwise a host with a wrong clock is refused after it has renewed its certificate."""
    harness = TransportHarness(authority, "n1", "n2")
    harness.ends["n2"].close()
    replaced = TlsTransport("n2", Address("127.0.0.1", 0), authority.credentials("n2", days=days), LOG, handshake_s=0.5)
    harness.ends["n2"] = replaced
    for end in harness.ends.values():
        end.set_members(*create_conf({name: Address("127.0.0.1", other.port) for name, other in harness.ends.items()}))
    harness.up()
    assert connections(harness) == {frozenset(("n1", "n2"))}
    harness.close()


@pytest.mark.parametrize("address", ["999.1.1.1:80", "[:::]:80", "127.0.0.1:99999", "nowhere"])
def test_member_with_invalid_address_is_not_dialled(authority: Authority, address: str) -> None:
    """The address may be in the log already. An error there would stop every member."""
    harness = TransportHarness(authority, "n1", "n2")
    addresses = {name: f"127.0.0.1:{end.port}" for name, end in harness.ends.items()} | {"x": address}
    for end in harness.ends.values():
        end.set_members(initial_conf_state(addresses, {"n1", "n2"}), frozenset({"n1", "n2"}))
    harness.up()
    end_s = time.monotonic() + 1.2  # by then it would have been dialled
    harness.until(lambda: time.monotonic() > end_s)
    assert not any(isinstance(event, PeerDisconnected) for event in harness.events["n1"])
    harness.close()


def resident_bytes() -> int:
    return int(Path("/proc/self/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE")


@pytest.mark.parametrize("length", [0xFFFFFFFF, MAX_FRAME_BYTES + 1])
def test_invalid_length_closes_the_connection_without_using_memory(
    pair: TransportHarness, authority: Authority, length: int
) -> None:
    sock = dial(pair, authority.credentials("n2"))
    before = resident_bytes()
    sock.sendall(length.to_bytes(4))
    assert is_closed(pair, sock)
    assert resident_bytes() - before < 8 * 1024 * 1024
    assert pair.events["n1"] == [PeerConnected("n2"), PeerDisconnected("n2")]


def test_dialled_peer_with_another_id_is_refused(authority: Authority) -> None:
    harness = TransportHarness(authority, "n1", "n3")
    nowhere = Address("127.0.0.1", free_port())
    harness.ends["n3"].set_members(*create_conf({"n1": nowhere, "n2": Address("127.0.0.1", harness.ends["n1"].port)}))
    end_s = time.monotonic() + 0.5
    harness.until(lambda: time.monotonic() > end_s)
    assert not any(isinstance(event, PeerConnected) for event in harness.events["n3"])
    harness.close()


@pytest.mark.parametrize("data", [b"", b"hello"])
def test_connections_reset_before_accept_are_ignored(pair: TransportHarness, authority: Authority, data: bytes) -> None:
    """Such a reset causes an error when the connection is accepted, not in the handshake."""
    idle = [socket.create_connection(("127.0.0.1", pair.ends["n1"].port)) for _ in range(3)]
    for _ in range(100):
        aborted = socket.create_connection(("127.0.0.1", pair.ends["n1"].port))
        aborted.sendall(data)
        aborted.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # a reset (socket(7))
        aborted.close()
    pair.events["n1"] += pair.ends["n1"].poll(0.05)
    sock = dial(pair, authority.credentials("n2"))
    pair.until(lambda: len(pair.events["n1"]) > 0)
    assert pair.events["n1"] == [PeerConnected("n2")]  # no events of the others
    for connection in (sock, *idle):
        connection.close()


def test_idle_connections_are_closed_and_block_no_member(pair: TransportHarness, authority: Authority) -> None:
    port = pair.ends["n1"].port
    idle = [socket.create_connection(("127.0.0.1", port)) for _ in range(60)]
    pair.events["n1"] += pair.ends["n1"].poll(0.01)
    sock = dial(pair, authority.credentials("n2"))
    pair.until(lambda: PeerConnected("n2") in pair.events["n1"])
    assert is_closed(pair, idle[0])
    for connection in idle:
        connection.close()
    sock.close()


def test_peer_that_reads_nothing_is_disconnected(pair: TransportHarness, authority: Authority) -> None:
    sock = dial(pair, authority.credentials("n2"))
    pair.until(lambda: PeerConnected("n2") in pair.events["n1"])
    for _ in range(40):
        pair.ends["n1"].send("n2", bytes(MAX_FRAME_BYTES))
    pair.until(lambda: PeerDisconnected("n2") in pair.events["n1"])
    assert pair.events["n1"] == [PeerConnected("n2"), PeerDisconnected("n2")]
    sock.close()


def test_reloaded_certificates_are_used_for_new_connections(pair: TransportHarness, authority: Authority) -> None:
    first = dial(pair, authority.credentials("n2"))
    pair.until(lambda: PeerConnected("n2") in pair.events["n1"])
    renewed = authority.credentials("n1")
    pair.ends["n1"].reload_certificates(renewed.create_context(server=True), renewed.create_context(server=False))
    second = dial(pair, authority.credentials("n2"))
    pair.until(lambda: pair.events["n1"] == [PeerConnected("n2"), PeerDisconnected("n2"), PeerConnected("n2")])
    assert is_closed(pair, first)
    second.close()


def test_one_poll_processes_a_limited_number_of_frames(pair: TransportHarness, authority: Authority) -> None:
    """Otherwise one peer could keep a leader busy until it loses its leadership."""
    sock = dial(pair, authority.credentials("n2"))
    count, tiny = 8000, (1).to_bytes(4) + b"!"
    sock.sendall(tiny * count)
    events: list[TransportEvent] = []
    max_count = 0
    end_s = time.monotonic() + TIMEOUT_S
    while sum(isinstance(event, MessageReceived) for event in events) < count:
        assert time.monotonic() < end_s, len(events)
        new_events = pair.ends["n1"].poll(0.01)
        max_count = max(max_count, len(new_events))
        events += new_events
    assert max_count <= 257  # with the event about the connection
    assert {event.data for event in events if isinstance(event, MessageReceived)} == {b"!"}
    sock.close()


def test_voter_that_starts_accepts_all_observers_at_once_and_a_few_in_each_poll(authority: Authority) -> None:
    """More handshakes wait than strangers may have. None is given up, and no poll takes long."""
    voter = TlsTransport("n1", Address("127.0.0.1", 0), authority.credentials("n1"), LOG, handshake_s=TIMEOUT_S)
    addresses = {"n1": Address("127.0.0.1", voter.port)} | {f"o{number}": Address("", 0) for number in range(70)}
    voter.set_members(*create_conf(addresses, "n1"))
    with contextlib.ExitStack() as stack:
        stack.callback(voter.close)
        waiting = []
        for name in list(addresses)[1:]:
            context = authority.credentials(name).create_context(server=False)
            sock = socket.create_connection(("127.0.0.1", voter.port))
            waiting.append(stack.enter_context(context.wrap_socket(sock, do_handshake_on_connect=False)))
            waiting[-1].setblocking(False)
        end_s = time.monotonic() + TIMEOUT_S
        connected_in_polls: list[int] = []
        while sum(connected_in_polls) < 70:
            assert time.monotonic() < end_s
            for sock in list(waiting):
                with contextlib.suppress(ssl.SSLWantReadError):
                    sock.do_handshake()
                    waiting.remove(sock)
            connected_in_polls.append(len(voter.poll(0)))
    assert max(connected_in_polls) <= 8
