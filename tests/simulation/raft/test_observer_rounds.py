"""What observers cost the leader in messages, and who does not wait for their rounds. All times are virtual."""

from __future__ import annotations

from collections import Counter

import pytest

from girginosvm.raft import messages
from girginosvm.raft.transport.network import MessageReceived
from tests.simulation.raft.invariants import Invariants
from tests.simulation.raft.register_state_machine import Put
from tests.simulation.raft.simulated_cluster import RaftHost, SimulatedCluster

OBSERVERS = 50  # so a round begins every 100 ms


class AppendCounter(Invariants):
    """Counts, for each receiver, the messages of leaders, the entries in them, and the commit indexes."""

    def __init__(self) -> None:
        super().__init__()
        self.reset()

    def reset(self) -> None:
        self.messages, self.entries, self.commit_indexes = Counter(), Counter(), set()

    def check_frame(self, sender, receiver, frame) -> None:
        super().check_frame(sender, receiver, frame)
        if isinstance(frame.body, messages.AppendEntries):
            self.messages[receiver] += 1
            self.entries[receiver] += len(frame.body.entries)
            self.commit_indexes.add((receiver, frame.body.commit_index))


@pytest.fixture
def cluster() -> SimulatedCluster:
    cluster = SimulatedCluster(1, observers=OBSERVERS, invariants=AppendCounter())
    cluster.network.slow_frame_ratio = 0
    cluster.start_and_elect()
    cluster.invariants.reset()
    return cluster


def write_for_a_second(cluster: SimulatedCluster, host: RaftHost) -> None:
    for number in range(500):
        put = Put(f"w{cluster.now}.{number}", "k", "v")
        cluster.call_later(2 * number, lambda put=put: host.propose(put, lambda result: None))
    cluster.run(cluster.now + 1000)


def duration_of_write(cluster: SimulatedCluster, host: RaftHost) -> int:
    began, results = cluster.now, []
    host.propose(Put(f"one{began}", "k", "v"), results.append)
    cluster.run(began + 1000, stop=lambda: bool(results))
    assert isinstance(results[0], bytes)
    return cluster.now - began


def test_idle_observer_gets_two_heartbeats_a_second(cluster: SimulatedCluster) -> None:
    cluster.run(cluster.now + 5000)
    follower = next(name for name in cluster.voters if name != cluster.leader().name)
    assert (cluster.invariants.messages["o7"], cluster.invariants.messages[follower]) == (10, 50)


def test_observer_gets_each_entry_once_in_few_messages(cluster: SimulatedCluster) -> None:
    leader, counter = cluster.leader(), cluster.invariants
    before = leader.member.log.last_index
    write_for_a_second(cluster, leader)
    cluster.run(cluster.now + 300)
    entries = leader.member.log.last_index - before
    assert entries > 100
    assert counter.messages["o7"] <= 13
    assert {counter.entries[name] for name in cluster.hosts if name != leader.name} == {entries}
    assert {host.member.applied_index for host in cluster.hosts.values()} == {before + entries}


def test_follower_learns_of_commits_at_most_every_10_ms(cluster: SimulatedCluster) -> None:
    leader = cluster.leader()
    write_for_a_second(cluster, leader)
    follower = next(name for name in cluster.voters if name != leader.name)
    assert 50 < sum(receiver == follower for receiver, _ in cluster.invariants.commit_indexes) <= 101


def test_first_change_after_a_quiet_time_waits_for_no_round(cluster: SimulatedCluster) -> None:
    leader = cluster.leader()
    for _ in range(5):
        cluster.run(cluster.now + 730)
        duration_of_write(cluster, leader)
        cluster.run(cluster.now + 5)
        assert cluster.hosts["o1"].member.log.last_index == leader.member.log.last_index


def test_caller_on_an_observer_waits_for_no_round(cluster: SimulatedCluster) -> None:
    durations_ms = sorted(duration_of_write(cluster, cluster.hosts["o7"]) for _ in range(21))
    assert durations_ms[10] < 30


def test_fresh_read_on_an_observer_waits_for_no_round(cluster: SimulatedCluster) -> None:
    observer, durations_ms = cluster.hosts["o7"], []
    for _ in range(21):
        duration_of_write(cluster, cluster.leader())
        began, results = cluster.now, []
        observer.member.read_index(results.append)
        observer.wake()
        cluster.run(began + 1000, stop=lambda results=results: bool(results))
        assert (results, observer.member.applied_index) == ([None], cluster.leader().member.applied_index)
        durations_ms.append(cluster.now - began)
    assert sorted(durations_ms)[10] < 30


def test_observer_counts_as_silent_only_after_a_heartbeat_without_answer(cluster: SimulatedCluster) -> None:
    """A fast failover takes 400 ms of silence as the leader's consent."""
    leader, silences_ms = cluster.leader(), []

    def ask_after(ms: int) -> None:
        cluster.run(cluster.now + ms)
        leader.member.ask_silence("o7", silences_ms.append)
        leader.wake()
        cluster.run(cluster.now + 1)

    for _ in range(40):
        ask_after(29)
    assert max(silences_ms) <= 110
    cluster.network.partition_hosts(leader.name, "o7")
    ask_after(810)
    assert silences_ms[-1] >= 400


def test_observer_follows_no_other_observer_between_two_heartbeats(cluster: SimulatedCluster) -> None:
    observer = cluster.hosts["o7"]
    term = observer.member.core.term
    for _ in range(40):
        cluster.run(cluster.now + 30)
        observer.receive(
            MessageReceived("o8", messages.encode(term + 1, messages.AppendEntries(term + 1, 0, 0, 0, ())))
        )
    assert (observer.member.core.term, observer.member.core.leader) == (term, cluster.leader().name)
