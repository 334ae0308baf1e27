"""Single faults, each at the worst moment."""

from __future__ import annotations

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.log_entries import ConfChange
from girginosvm.daemon.raft_process import recovery
from girginosvm.features.administration.cluster.responses import LostMember
from girginosvm.raft import messages
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.log.raft_log import ConfHistory, conf_state_of
from girginosvm.raft.transport.network import MessageReceived
from tests.simulation.raft.fault_steps import (
    add_member,
    elects_leader_within,
    lose_host,
    replace_member,
    start_and_settle,
)
from tests.simulation.raft.invariants import HALT_REASON
from tests.simulation.raft.register_state_machine import Put
from tests.simulation.raft.simulated_cluster import QUIET, SimulatedCluster


def test_leader_is_elected_after_loss_during_demotion() -> None:
    """Three of four voters are up. If only the demoted one had the change, it could not be elected, and would vote for
    no other."""
    cluster = SimulatedCluster(0, voters=4)
    leader, (demoted, *rest) = start_and_settle(cluster)
    check_frame = cluster.network._on_frame

    def block_after_append(sender: str, receiver: str, frame: messages.Frame) -> None:
        check_frame(sender, receiver, frame)
        if sender == leader.name and isinstance(frame.body, messages.AppendEntries) and frame.body.entries:
            cluster.network.blocked |= {(leader.name, host.name) for host in rest}

    cluster.network._on_frame = block_after_append
    leader.member.propose_conf_change(ConfChange("demote", demoted.name), lambda answer: None)
    leader.wake()
    cluster.run(cluster.now + 400, stop=lambda: demoted.journal_writer.journal.last_index > 1)
    lose_host(cluster, leader)
    cluster.network.heal()
    assert elects_leader_within(cluster)


def test_leader_with_slow_disk_survives_member_change() -> None:
    cluster = SimulatedCluster(1, observers=1)
    leader, _ = start_and_settle(cluster)
    leader.disk_delay_ms, terms = 600, len(cluster.invariants.leaders)
    answers: list[object] = []
    for kind in ("nominate", "promote", "demote"):
        leader.member.propose_conf_change(ConfChange(kind, "o1"), answers.append)
        leader.wake()
        cluster.run(cluster.now + 5000)
    assert (answers, len(cluster.invariants.leaders)) == ([b""] * 3, terms)


def test_leader_is_elected_when_only_halted_member_has_all_entries() -> None:
    """Two of three voters are up. The halted one leads until the other has all entries, too."""
    cluster = SimulatedCluster(1)
    leader, (halted, stopped) = start_and_settle(cluster)
    halted.member._parts.apply_loop.halt_reason = HALT_REASON
    stopped.stop(power=False)
    answers: list[object] = []
    leader.propose(Put("a", "k", "v"), answers.append)
    cluster.run(cluster.now + 300)
    assert answers
    lose_host(cluster, leader)
    stopped.start()
    cluster.run(cluster.now + 10_000, stop=lambda: cluster.leader() is stopped)
    assert cluster.leader() is stopped
    cluster.run(cluster.now + 1000)
    assert stopped.store.registers == {"k": "v"}


def test_halted_member_does_not_lead() -> None:
    cluster = SimulatedCluster(0)
    leader, (halted, _) = start_and_settle(cluster)
    halted.member._parts.apply_loop.halt_reason = HALT_REASON
    leader.propose(Put("a", "k", "v"), lambda answer: None)
    cluster.run(cluster.now + 200)
    term = leader.member.core.term
    leader.member.transfer_leadership(halted.name)
    leader.wake()
    answers: list[object] = []
    leader.propose(Put("b", "k", "w"), answers.append)
    cluster.run(cluster.now + 100)
    assert answers  # it has rejected the transfer, so writes do not wait for it
    cluster.run(cluster.now + 3000)
    assert leader.member.core.term == term


@pytest.mark.parametrize("voters", [3, 5])
def test_leader_is_elected_with_slow_disks(voters: int) -> None:
    for seed in range(5):
        cluster = SimulatedCluster(seed, voters=voters)
        for host in cluster.hosts.values():
            host.disk_delay_ms = 1000
        cluster.start()
        assert elects_leader_within(cluster, 15_000)


def test_leader_is_elected_with_200_ms_round_trip() -> None:
    for seed in range(5):
        cluster = SimulatedCluster(seed)
        cluster.network.delay_ms = 100
        cluster.start()
        assert elects_leader_within(cluster, 5_000)
        cluster.run(cluster.now + 5_000)
        assert len(cluster.invariants.leaders) == 1


def test_leadership_transfer_expires_without_connections() -> None:
    cluster = SimulatedCluster(0)
    leader, (candidate, _) = start_and_settle(cluster)
    term = leader.member.core.term
    candidate.receive(MessageReceived(leader.name, messages.encode(term, messages.TimeoutNow(term))))
    for peer in cluster.hosts:
        if peer != candidate.name:
            cluster.network.partition_hosts(candidate.name, peer)
            cluster.network._disconnect(candidate.name, peer, reset=False)
    cluster.run(cluster.now + 10_000)
    cluster.network.heal()
    cluster.run(cluster.now + 3000)
    assert leader.member.core.term == term


def test_read_index_survives_lost_connection() -> None:
    cluster = SimulatedCluster(0)
    leader, (stopped, follower) = start_and_settle(cluster)
    stopped.stop(power=True)
    cluster.run(cluster.now + 500)
    results: list[object] = []
    leader.member.read_index(results.append)
    leader.wake()
    cluster.run(cluster.now)
    cluster.network._disconnect(leader.name, follower.name, reset=False)
    cluster.run(cluster.now + 1500)
    assert results == [None]


def test_new_member_reads_past_recovery() -> None:
    """The log contains a time at which one node was the only member. That node was replaced later."""
    cluster = SimulatedCluster(1, voters=2)
    start_and_settle(cluster)
    cluster.network.bytes_per_ms = 125_000  # the log arrives in several messages
    n1 = cluster.hosts["n1"]
    lose_host(cluster, cluster.hosts.pop("n2"))
    n1.stop(power=False)
    _, journal = n1.open_journal()
    root = Actor("local", "local", "root", Role.ADMIN, "local")
    plan = recovery.RecoveryPlan(
        "n1", (LostMember("n2", "n2"),), (), journal.last_index, journal.last_term, "destroyed", root, "r"
    )
    recovery.rewrite_journal(
        journal, conf_state_of(journal) or cluster.founding, plan, QUIET, log_time_ms=n1.store.last_timestamp_ms()
    )
    n1.start()
    cluster.run(cluster.now + 1500)
    for number in range(10):
        n1.propose(Put(f"{number}", "k", "x" * 900_000), lambda answer: None)
        cluster.run(cluster.now + 300)
    for name in ("y1", "y2"):
        add_member(cluster, name, vote=True)
    replace_member(cluster, "n1", "y1")
    new_member, leader = add_member(cluster, "z1"), cluster.leader()
    assert leader is not None
    cluster.run(cluster.now + 5000)
    assert new_member.member.applied_index == leader.member.applied_index


def test_snapshot_offer_uses_flushed_members() -> None:
    """A single voter commits before its flush, and can lose that entry in a power loss."""
    cluster = SimulatedCluster(
        2, voters=2, observers=1, retention=Retention(compact_after_entries=12, trailing_entries=3)
    )
    leader, _ = start_and_settle(cluster)
    observer, other = cluster.hosts["o1"], next(name for name in cluster.voters if name != leader.name)
    observer.stop(power=True)
    for number in range(60):
        leader.propose(Put(f"{number}", "k", "v"), lambda answer: None)
        cluster.run(cluster.now + 20)
    offers: list[tuple[int, int]] = []
    check_frame = cluster.network._on_frame

    def record_offers(sender: str, receiver: str, frame: messages.Frame) -> None:
        check_frame(sender, receiver, frame)
        if isinstance(frame.body, messages.SnapshotOffer):
            change_index = msgspec.msgpack.decode(frame.body.conf_history, type=ConfHistory).known[-1][0]
            offers.append((change_index, leader.journal_writer.journal.last_index))

    cluster.network._on_frame = record_offers
    observer.start()
    cluster.run(cluster.now + 3000, stop=lambda: leader.member._parts.snapshots.sender.is_creating)
    leader.journal_writer.submit = lambda batch, records: None  # its disk hangs
    leader.member.propose_conf_change(ConfChange("demote", other), lambda answer: None)
    leader.wake()
    cluster.run(cluster.now + 1000)
    assert offers
    assert all(change_index <= flushed_index for change_index, flushed_index in offers)
