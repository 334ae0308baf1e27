"""A node replaces its database by the snapshot of one chosen member, and keeps all promises of its journal."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.raft.apply.snapshot_coordinator import REPLACEMENT_STALL_MS
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.messages import AppendResponse, SnapshotRequest
from tests.support.memory_state_machine import FakeClock
from tests.support.node_harness import NodeHarness, wire_entry
from tests.unit.raft.test_missing_database import send_heartbeats, send_snapshot, snapshot

RIGHT = [b"c%d" % index for index in range(1, 8)]


def append(harness: NodeHarness, index: int) -> None:
    harness.receive_append(1, index - 1, int(index > 1), wire_entry(index, 1, b"c%d" % index), commit=index)
    harness.settle()


@pytest.fixture
def harness(clock: FakeClock) -> NodeHarness:
    """A follower of n2 that has applied five entries, the first of them wrongly."""
    harness = NodeHarness(clock=clock)
    for index in range(1, 6):
        append(harness, index)
    harness.state_machine.entries[0] = harness.state_machine.entries[1]
    harness.sent = []
    return harness


def replace(harness: NodeHarness, source: str = "n3") -> list[bytes | Problem]:
    answers: list[bytes | Problem] = []
    harness.node.replace_database(source, answers.append)
    harness.settle()
    return answers


@pytest.mark.parametrize("snapshot_index", [5, 6])
def test_log_is_kept_and_applied_after_the_snapshot(
    harness: NodeHarness, clock: FakeClock, snapshot_index: int
) -> None:
    answers, vote = replace(harness), harness.node.log.hard_state
    assert harness.take_sent(SnapshotRequest) == [("n3", SnapshotRequest(5))]
    append(harness, 6)
    append(harness, 7)
    assert ("n2", AppendResponse(8, True, False)) in harness.take_sent(AppendResponse)
    assert (harness.node.applied_index, answers) == (5, [])
    send_snapshot(harness, *snapshot(snapshot_index), peer="n3")
    send_heartbeats(harness, clock, 300)
    assert (answers, harness.state_machine.commands, harness.node.snapshot_wait_reason) == ([b""], RIGHT, "")
    log = harness.node.log
    assert (log.first_index, log.last_entry_id, log.hard_state) == (1, EntryId(7, 1), vote)


@pytest.mark.parametrize(("peer", "snapshot_index"), [("n2", 6), ("n3", 4)], ids=["the leader", "older"])
def test_other_snapshot_is_not_taken_and_the_node_continues(
    harness: NodeHarness, clock: FakeClock, peer: str, snapshot_index: int
) -> None:
    answers = replace(harness)
    send_snapshot(harness, *snapshot(snapshot_index), peer=peer)
    append(harness, 6)
    send_heartbeats(harness, clock, REPLACEMENT_STALL_MS + 300)
    assert [answer.detail for answer in answers] == [
        "the database was not replaced: the copy has made no progress for 60 s"
    ]
    assert (harness.snapshot_installs, harness.node.applied_index) == (0, 6)


def test_source_without_connection_ends_it_at_once(harness: NodeHarness) -> None:
    assert [answer.code for answer in replace(harness, "n9")] == ["database-not-replaced"]
    append(harness, 6)
    assert harness.node.applied_index == 6


def test_second_request_is_refused_and_a_stop_leaves_the_result_open(harness: NodeHarness) -> None:
    first, second = replace(harness), replace(harness, "n2")
    assert (first, [answer.code for answer in second]) == ([], ["database-not-replaced"])
    harness.node.stop("this node is stopping")
    assert [answer.code for answer in first] == ["connection-lost"]
