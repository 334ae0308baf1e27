"""A node whose peers have a newer release: it ignores what it does not know, and continues after its upgrade."""

from __future__ import annotations

import hashlib
from typing import Any

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from girginosvm.core.errors import Unavailable
from girginosvm.core.log_entries import Entry
from girginosvm.raft import messages
from girginosvm.raft.apply.snapshot_files import FinishReceive, StartReceive, WriteChunk
from girginosvm.raft.conf_state import initial_conf_state
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.log.raft_log import ConfHistory
from girginosvm.raft.messages import (
    AppendEntries,
    AppendResponse,
    MalformedMessage,
    SnapshotChunkRequest,
    SnapshotMeta,
    SnapshotOffer,
    UnknownMessage,
    VoteResponse,
)
from girginosvm.raft.transport.network import MessageReceived
from tests.support.memory_state_machine import FakeClock
from tests.support.node_harness import NodeHarness, wire_entry

# What a newer release may send: another message, more fields in a message, more parts in a frame.
NEWER = (
    [3, [99, "x", b"y", {"z": 1}]],
    [3, [99]],
    [3, [4, 3, 0, "why"]],
    [3, [1, 3, 0, 0, 0, [], "more"]],
    [3, [4, 3], "more"],
)
# What no release sends.
INVALID: tuple[Any, ...] = (
    [],
    [3],
    3,
    {"term": 3},
    [3, []],
    [3, [4]],
    [3, [4, -1]],
    [3, [4, "x"]],
    [-1, [99]],
    ["x", [99]],
    [3, [0]],
    [3, [-5]],
    [3, ["vote", 3]],
    [3, [2**17]],
    [3, 4],
    [3, {"a": 1}],
    [3, [99, *range(40)]],
    [3, [99], *range(40)],
)
DATA = msgspec.msgpack.encode([Entry(index, 1, 1000 + index, "n2", (b"c%d" % index,)) for index in range(1, 51)])
SNAPSHOT = SnapshotMeta(50, 1, 1050, len(DATA), hashlib.sha256(DATA).digest())
CONF_STATE = initial_conf_state({"n1": "", "n2": "", "n3": ""}, frozenset({"n1", "n2", "n3"}))
OFFER = SnapshotOffer(SNAPSHOT, msgspec.msgpack.encode(ConfHistory(((7, CONF_STATE),))))


@pytest.mark.parametrize("content", NEWER, ids=str)
def test_message_of_a_newer_release_is_ignored(clock: FakeClock, content: Any) -> None:
    harness = NodeHarness(clock=clock)
    harness.receive_append(3, 0, 0, wire_entry(1, 3, b"a"))
    harness.step(MessageReceived("n2", msgspec.msgpack.encode(content)))
    harness.receive_append(3, 1, 3, wire_entry(2, 3, b"b"), commit=2)
    harness.settle()
    assert (harness.disconnected, harness.node.stop_reason) == ([], "")
    assert harness.state_machine.commands == [b"a", b"b"]


@pytest.mark.parametrize("content", INVALID, ids=str)
def test_invalid_message_closes_the_connection(clock: FakeClock, content: Any) -> None:
    data = msgspec.msgpack.encode(content)
    with pytest.raises(MalformedMessage):
        messages.decode(data)
    harness = NodeHarness(clock=clock)
    harness.step(MessageReceived("n2", data))
    assert harness.disconnected == ["n2"]


def test_message_with_an_unknown_field_has_no_effect(clock: FakeClock) -> None:
    """A vote with an unknown field does not count as a vote."""
    harness = NodeHarness(clock=clock)
    term = harness.campaign()
    harness.step(MessageReceived("n2", msgspec.msgpack.encode([term, [4, term, "unless"]])))
    harness.settle()
    assert not harness.node.core.is_leader
    harness.receive("n2", term, VoteResponse(term))
    harness.settle()
    assert harness.node.core.is_leader


FRAMES = (
    messages.encode(3, AppendEntries(3, 1, 3, 0, (wire_entry(2, 3, b"a"),))),
    messages.encode(3, VoteResponse(3)),
    messages.encode(7, OFFER),
    messages.encode(7, messages.MemberList(9, (messages.MemberAddress("n4", "192.0.2.4:1995"),))),
)
# Valid frames with one changed byte.
DAMAGED = st.builds(
    lambda frame, position, byte: frame[: position % len(frame)] + bytes((byte,)) + frame[position % len(frame) + 1 :],
    st.sampled_from(FRAMES),
    st.integers(0, 1000),
    st.integers(0, 255),
)


@settings(max_examples=1000)
@given(st.one_of(st.binary(max_size=200), DAMAGED))
def test_decode_returns_a_frame_or_raises_a_known_error(data: bytes) -> None:
    try:
        frame = messages.decode(data)
    except MalformedMessage, UnknownMessage:
        return
    assert messages.decode(messages.encode(frame.term, frame.body)) == frame


def test_halted_follower_stores_entries_and_votes_for_others(clock: FakeClock) -> None:
    harness = NodeHarness(clock=clock)
    harness.state_machine.halt_at = 3
    harness.receive_append(1, 0, 0, *(wire_entry(index, 1, b"c%d" % index) for index in range(1, 6)), commit=5)
    harness.settle()
    assert (harness.node.halt_reason, harness.node.applied_index) == ("told to", 2)
    harness.sent = []
    harness.receive_append(1, 5, 1, wire_entry(6, 1, b"c6"), commit=6)
    harness.settle()
    assert harness.take_sent(AppendResponse) == [("n2", AppendResponse(7, True, False))]
    clock.mono += 2500
    harness.settle()
    assert harness.take_sent(messages.PreVoteRequest) == []
    harness.receive("n2", 2, messages.VoteRequest(2, 6, 1))
    harness.settle()
    assert harness.take_sent(VoteResponse) == [("n2", VoteResponse(2, 3506))]
    # After an upgrade it applies the entries that it has stored.
    harness.state_machine.halt_at = 0
    restarted = NodeHarness(disk=harness.disk, state_machine=harness.state_machine, clock=clock)
    restarted.receive_append(2, 6, 1, wire_entry(7, 2), commit=7)
    restarted.settle()
    assert restarted.node.applied_index == 7


def receive_newer_snapshot(harness: NodeHarness) -> None:
    """Send a snapshot that only a newer release can install."""
    harness.state_machine.upgrade_reason = "it is of a newer release: upgrade this node"
    harness.receive_append(1, 40, 1, commit=40)
    harness.receive("n2", 1, OFFER)
    harness.receive("n2", 1, messages.SnapshotChunk(SNAPSHOT, 0, DATA))
    harness.settle()


def test_snapshot_of_a_newer_release_is_kept_until_the_upgrade(clock: FakeClock) -> None:
    harness = NodeHarness(clock=clock)
    receive_newer_snapshot(harness)
    assert (harness.node.halt_reason, harness.node.stop_reason) == ("it is of a newer release: upgrade this node", "")
    for _ in range(2):  # after every start
        restarted = NodeHarness(disk=harness.disk, state_machine=harness.state_machine, clock=clock)
        assert (restarted.node.halt_reason, restarted.node.applied_index) == (
            "it is of a newer release: upgrade this node",
            0,
        )
        (problem,) = restarted.propose(b"x")
        assert isinstance(problem, Unavailable)
        restarted.receive("n2", 1, AppendEntries(1, 40, 1, 40, ()))
        restarted.receive("n2", 1, OFFER)
        restarted.settle()
        assert restarted.take_sent(SnapshotChunkRequest) == []
        assert sorted(restarted.state_machine.snapshots.list_files()) == ["in.db", "in.sealed"]
    harness.state_machine.upgrade_reason = ""
    upgraded = NodeHarness(disk=harness.disk, state_machine=harness.state_machine, clock=clock)
    assert (upgraded.node.halt_reason, upgraded.node.applied_index) == ("", 50)
    assert upgraded.node.log.last_entry_id == EntryId(50, 1)
    assert upgraded.state_machine.snapshots.list_files() == []


def test_received_snapshot_of_a_newer_release_halts_at_start(clock: FakeClock) -> None:
    harness = NodeHarness(clock=clock)
    harness.receive_append(1, 0, 0, wire_entry(1, 1, b"x"), commit=1)
    harness.settle()
    for task in (StartReceive(SNAPSHOT), WriteChunk(SNAPSHOT, 0, DATA), FinishReceive(OFFER)):
        harness.files.run(task)
    harness.state_machine.upgrade_reason = "upgrade this node"
    restarted = NodeHarness(disk=harness.disk, state_machine=harness.state_machine, clock=clock)
    assert (restarted.node.halt_reason, restarted.node.applied_index, restarted.node.log.last_entry_id) == (
        "upgrade this node",
        1,
        EntryId(1, 1),
    )
    restarted.receive_append(1, 1, 1, wire_entry(2, 1, b"y"), commit=2)  # it stores entries all the same
    restarted.settle()
    assert (restarted.node.applied_index, restarted.node.log.last_entry_id.index) == (1, 2)
