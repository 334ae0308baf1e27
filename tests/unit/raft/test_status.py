"""The status report of a cluster member."""

from __future__ import annotations

from girginosvm.core.log_entries import ConfChange
from girginosvm.raft import messages
from girginosvm.raft.cluster_node import build_status
from girginosvm.raft.messages import AppendEntries, AppendResponse, VoteResponse
from girginosvm.raft.status import (
    FlushTimes,
    JournalStatus,
    Status,
    compute_lag,
    has_all_connections,
    responsive_members,
)
from girginosvm.raft.transport.network import PeerConnected, PeerDisconnected
from tests.support.node_harness import NodeHarness, wire_entry


def status_of(harness: NodeHarness) -> Status:
    return build_status(harness.node, harness.journal_writer.journal, harness.clock.mono, last_timestamp_ms=0)


def advance(harness: NodeHarness, ms: int) -> None:
    harness.clock.mono += ms
    harness.step()


def test_lag_counts_missing_entries_of_connected_members(harness: NodeHarness) -> None:
    term = harness.lead("n2")
    last = harness.node.log.last_entry_id.index
    harness.receive("n2", term, AppendResponse(last + 1, True, False))
    # n3 has not answered, so its lag is unknown.
    assert status_of(harness).lag == {"n2": 0}
    harness.propose(b"one")
    harness.receive("n3", term, AppendResponse(last, True, False))
    assert status_of(harness).lag == {"n2": 1, "n3": 2}
    harness.step(PeerDisconnected("n3"))
    assert status_of(harness).lag == {"n2": 1}
    assert status_of(harness).connected == ("n2",)


def test_silent_ms_includes_members_that_never_sent_a_message(harness: NodeHarness) -> None:
    term = harness.lead("n2")
    advance(harness, 150)
    harness.receive("n2", term, AppendResponse(harness.node.log.last_entry_id.index + 1, True, False))
    harness.clock.mono += 30
    assert status_of(harness).silent_ms == {"n2": 30, "n3": 180}
    assert status_of(harness).unheard == ("n3",)


def test_only_observers_do_not_monitor_other_observers(harness: NodeHarness) -> None:
    assert status_of(harness).not_monitored == ()
    joins = [wire_entry(n, 1, change=ConfChange("add", f"o{n}")) for n in (1, 2, 3)]
    harness.receive_append(1, 0, 0, *joins, wire_entry(4, 1, change=ConfChange("nominate", "o3")), commit=4)
    harness.settle()
    assert (status_of(harness).role, status_of(harness).not_monitored) == ("follower", ())
    harness.receive_append(1, 4, 1, wire_entry(5, 1, change=ConfChange("demote", "n1")))
    harness.settle()
    assert status_of(harness).not_monitored == ()  # the change is not committed
    harness.receive_append(1, 5, 1, commit=5)
    harness.settle()
    assert (status_of(harness).role, status_of(harness).not_monitored) == ("observer", ("o1", "o2"))
    harness.step(PeerConnected("o2"))
    assert status_of(harness).not_monitored == ("o1",)  # it is connected
    assert responsive_members(status_of(harness)) == {"n2", "n3", "o2"}


def test_silent_ms_starts_when_the_node_becomes_leader(harness: NodeHarness) -> None:
    harness.clock.mono += 900_000
    harness.lead()
    assert max(status_of(harness).silent_ms.values()) < 900_000


def test_follower_reports_neither_lag_nor_silence(harness: NodeHarness) -> None:
    harness.lead("n2")
    harness.receive("n2", harness.node.core.term + 1, AppendEntries(harness.node.core.term + 1, 0, 0, 0, ()))
    status = status_of(harness)
    assert (status.role, status.lag, status.silent_ms) == ("follower", {}, {})


def test_leader_silent_ms_grows_until_a_leader_sends_a_message(harness: NodeHarness) -> None:
    assert status_of(harness).leader_silent_ms is None  # this process has not heard any leader
    harness.receive_append(1, 0, 0, wire_entry(1, 1, b"x"))
    assert status_of(harness).leader_silent_ms == 0
    harness.clock.mono += 5_000  # even without a step
    assert status_of(harness).leader_silent_ms == 5_000
    harness.step(PeerDisconnected("n2", process_gone=True))
    assert status_of(harness).leader_silent_ms == 5_000  # a lost connection is no contact
    harness.receive_append(1, 1, 1)
    assert status_of(harness).leader_silent_ms == 0


def test_votes_do_not_reset_leader_silent_ms(harness: NodeHarness) -> None:
    harness.receive_append(1, 0, 0)
    harness.clock.mono += 900
    harness.receive("n3", 1, messages.PreVoteResponse(7))
    harness.receive("n3", 1, VoteResponse(1))
    assert status_of(harness).leader_silent_ms == 900


def test_leader_silent_ms_starts_when_the_leader_steps_down(harness: NodeHarness) -> None:
    harness.lead("n2")
    advance(harness, 40)
    assert status_of(harness).leader_silent_ms == 0
    harness.node.core.step_down(harness.node.core.term + 1)
    harness.clock.mono += 700
    assert status_of(harness).leader_silent_ms == 700


def test_stalled_flush_is_reported_as_disk_error(harness: NodeHarness) -> None:
    harness.receive_append(1, 0, 0, wire_entry(1, 1, b"x"))
    harness.clock.mono += 400
    assert status_of(harness).journal.current_flush_ms == 400
    assert status_of(harness).disk_error == ""
    harness.clock.mono += 2_600
    assert (
        status_of(harness).disk_error == "the disk does not respond: a write to the Raft log has been running for 3 s"
    )
    harness.journal_writer.flush()
    harness.step()
    journal = status_of(harness).journal
    assert (journal.current_flush_ms, journal.last_flush_ms, journal.slowest_flush_ms) == (0, 3_000, 3_000)
    assert status_of(harness).disk_error == ""
    assert journal.segments == 1
    assert journal.used_bytes > 0


def test_status_contains_commit_index_and_first_index(harness: NodeHarness) -> None:
    harness.receive_append(1, 0, 0, wire_entry(1, 1, b"x"), wire_entry(2, 1, b"y"))
    harness.settle()
    assert (status_of(harness).commit_index, status_of(harness).last_index) == (0, 2)
    harness.receive_append(1, 2, 1, commit=2)
    harness.settle()
    assert (status_of(harness).commit_index, status_of(harness).first_index) == (2, 1)


# Measurements.


def test_lag_is_never_negative_and_skips_unconnected_members() -> None:
    assert compute_lag({"n2": 12, "n3": 4, "n4": 9}, ["n3", "n2", "n5"], 10) == {"n2": 0, "n3": 6}


def test_slowest_flush_covers_the_last_64() -> None:
    flush_times = FlushTimes()
    flush_times.add(900)
    for _ in range(63):
        flush_times.add(2)
    assert (flush_times.last_ms, flush_times.slowest_ms) == (2, 900)
    flush_times.add(3)
    assert (flush_times.last_ms, flush_times.slowest_ms) == (3, 3)


def test_status_defaults_describe_a_single_node() -> None:
    status = Status("n1", 1, 1, 1, 1, 0, "", 0)
    assert (status.lag, status.silent_ms, status.leader_silent_ms, status.journal) == ({}, {}, 0, JournalStatus())


def test_voter_without_leader_reports_silent_members(harness: NodeHarness) -> None:
    harness.receive_append(1, 0, 0)
    harness.clock.mono += 900
    assert status_of(harness).silent_ms == {}
    harness.receive("n3", 1, messages.HigherTerm())
    harness.clock.mono += 200
    assert status_of(harness).silent_ms == {"n2": 1_100, "n3": 200}


def test_transferred_from_names_the_previous_leader(harness: NodeHarness) -> None:
    harness.receive_append(1, 0, 0)
    harness.receive("n2", 1, messages.TimeoutNow(1))
    harness.settle()
    harness.receive("n3", 2, VoteResponse(2))
    harness.settle()
    assert (status_of(harness).role, status_of(harness).transferred_from) == ("leader", "n2")
    harness.step(PeerDisconnected("n2", process_gone=True))
    assert (status_of(harness).role, status_of(harness).transferred_from) == ("leader", "")


def test_transferred_from_is_empty_after_an_election(harness: NodeHarness) -> None:
    harness.lead()
    assert (status_of(harness).role, status_of(harness).transferred_from) == ("leader", "")


def test_stopped_node_refuses_all_connections(harness: NodeHarness) -> None:
    harness.lead("n2")
    assert status_of(harness).connected == ("n2", "n3")
    harness.node.stop("told to")
    assert harness.members.members == ()
    harness.members = harness.node.log.conf_state  # as the rest of the stopping step may do
    harness.step()
    assert harness.members.members == ()
    assert status_of(harness).connected == ()


def test_node_lacks_connections_without_a_leader_or_a_member_that_it_needs(harness: NodeHarness) -> None:
    assert not has_all_connections(status_of(harness))
    harness.receive_append(1, 0, 0, wire_entry(1, 1), commit=1)
    harness.settle()
    assert has_all_connections(status_of(harness))
    harness.step(PeerDisconnected("n3"))
    assert not has_all_connections(status_of(harness))
    harness.step(PeerConnected("n3"))
    assert has_all_connections(status_of(harness))
    harness.receive_append(1, 1, 1, wire_entry(2, 1, change=ConfChange("add", "o1")), commit=1)
    harness.settle()
    assert not has_all_connections(status_of(harness))
