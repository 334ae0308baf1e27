"""Storms on the Raft layer: simulated runs with random faults, each from one seed. `make sim SEEDS=300` runs more;
`SEEDS=1 FIRST=n` replays one."""

from __future__ import annotations

import os
from collections.abc import Callable

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.log_entries import ConfChange
from girginosvm.raft.apply import snapshot_files
from girginosvm.raft.consensus import election
from girginosvm.raft.log import raft_log
from tests.simulation.raft.fault_steps import change_member
from tests.simulation.raft.invariants import InvariantViolation
from tests.simulation.raft.linearizability import NEVER, Operation, is_linearizable
from tests.simulation.raft.register_state_machine import Put
from tests.simulation.raft.simulated_cluster import RaftHost, SimulatedCluster
from tests.simulation.raft.storm import HardStorm, ReplacementStorm, Storm
from tests.simulation.replay_seed import run_with_hash_seeds

FIRST, COUNT = int(os.environ.get("FIRST", "0")), int(os.environ.get("SEEDS", "40"))
COUNTS = [COUNT] if "SEEDS" in os.environ else [10, COUNT]  # the quick run has the first


def run_storm(seed: int, *, dedup: bool = True) -> Storm:
    return run_or_explain(Storm(seed, dedup=dedup), seed)


def run_or_explain(storm: Storm, seed: int) -> Storm:
    """Run a storm. An error names the seed and the injected faults."""
    try:
        storm.run()
    except Exception as error:
        raise InvariantViolation(f"SEEDS=1 FIRST={seed}: {error!r}; faults: {'; '.join(storm.faults)}") from error
    return storm


@pytest.mark.parametrize("count", COUNTS)
def test_storms_keep_raft_invariants(count: int) -> None:
    acknowledged = terms = changes = installs = 0
    for seed in range(FIRST, FIRST + count):
        result = run_storm(seed)
        acknowledged += len(result.acknowledged)
        terms += max(result.cluster.invariants.leaders)
        changes += len(result.completed_changes)
        installs += result.cluster.installs
    # Without writes, elections, membership changes and snapshots the storms would test nothing.
    assert acknowledged > 30 * count
    assert terms >= 2 * count
    assert changes >= count // 2
    assert installs >= count // 2


def test_replaced_databases_keep_raft_invariants() -> None:
    storms = {seed: ReplacementStorm(seed) for seed in range(FIRST, FIRST + max(1, COUNT // 8))}
    for seed, storm in storms.items():
        run_or_explain(storm, seed)
    assert sum(storm.replaced.count(b"") for storm in storms.values()) >= COUNT // 16


def test_storm_of_seed_46_keeps_raft_invariants() -> None:
    """This seed failed once: a member without a database waited for a snapshot from another one without a database.

    The run of a seed changes with the code, so `test_missing_database.py` tests that case directly.
    Fails if the storm breaks an invariant of Raft, loses an acknowledged write, or allows no write afterwards.
    """
    run_storm(46)


@pytest.mark.parametrize("count", COUNTS)
def test_slow_majority_can_write(count: int) -> None:
    acknowledged = lost = 0
    for seed in range(FIRST, FIRST + count):
        result = HardStorm(seed)
        run_or_explain(result, seed)
        acknowledged += len(result.acknowledged)
        lost += len(result.lost_hosts)
    assert acknowledged > 10 * count
    assert lost >= count // 2


REPLAY = "from tests.simulation.raft.storm import Storm; storm = Storm(7); storm.run(); print(storm.cluster.trace())"


def test_seed_replays_exactly_in_another_process() -> None:
    first, second = run_with_hash_seeds(REPLAY)
    assert first == second == run_storm(7).cluster.trace()


class InjectedBugs:
    """The same code with one safety measure removed. The storms must detect each of them."""

    @staticmethod
    def acknowledge_before_flush(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(raft_log.RaftLog, "required_batch", property(lambda self: 0))

    @staticmethod
    def apply_before_flush(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(raft_log.RaftLog, "required_batch", property(lambda self: 0))
        patch.setattr(raft_log.RaftLog, "flushed_index", property(lambda self: 1 << 40))

    @staticmethod
    def install_unflushed_snapshot(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(SimulatedCluster, "flushes_snapshots", False)

    @staticmethod
    def forget_interrupted_install(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(snapshot_files.SnapshotFiles, "_read_marker", lambda self, names: None)

    @staticmethod
    def vote_despite_living_leader(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(election.ElectionTimer, "leader_alive", lambda self, now_ms: False)


def first_violation(run: Callable[[int], object], seed_count: int) -> str:
    """Return the message of the first seed that fails; "" if none does."""
    for seed in range(seed_count):
        try:
            run(seed)
        except AssertionError as error:
            return str(error)
    return ""


@pytest.mark.parametrize(
    "inject_bug",
    [
        InjectedBugs.acknowledge_before_flush,
        InjectedBugs.apply_before_flush,
        InjectedBugs.install_unflushed_snapshot,
        InjectedBugs.forget_interrupted_install,
    ],
)
def test_storms_detect_answer_before_flush(
    monkeypatch: pytest.MonkeyPatch, inject_bug: Callable[[pytest.MonkeyPatch], None]
) -> None:
    inject_bug(monkeypatch)
    assert first_violation(run_storm, 200)


def test_storms_detect_repeated_execution() -> None:
    assert "executed twice" in first_violation(lambda seed: run_storm(seed, dedup=False), 20)


def run_with_one_blocked_connection(seed: int) -> None:
    """A follower that has lost only its connection to the leader must not depose it: the other members still hear the
    leader."""
    cluster = SimulatedCluster(seed)
    leader = cluster.start_and_elect()
    follower = next(name for name in cluster.voters if name != leader.name)
    cluster.network.partition_hosts(leader.name, follower)
    cluster.run(9000)
    if len(cluster.invariants.leaders) != 1:
        raise InvariantViolation(f"seed {seed}: leaders {cluster.invariants.leaders}")


def test_isolated_follower_does_not_depose_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    for seed in range(5):
        run_with_one_blocked_connection(seed)
    InjectedBugs.vote_despite_living_leader(monkeypatch)
    assert first_violation(run_with_one_blocked_connection, 5)


def test_returning_node_causes_no_election() -> None:
    for seed in range(5):
        cluster = SimulatedCluster(seed)
        leader = cluster.start_and_elect()
        lost = next(name for name in cluster.voters if name != leader.name)
        for peer in cluster.voters:
            cluster.network.partition_hosts(lost, peer)
        cluster.run(8000)
        cluster.network.heal()
        cluster.run(12_000)
        assert len(cluster.invariants.leaders) == 1


@pytest.mark.parametrize(("power", "limit_ms"), [(True, 800), (False, 200)])
def test_dead_leader_is_replaced_quickly(power: bool, limit_ms: int) -> None:
    gaps = []
    for seed in range(40):
        cluster = SimulatedCluster(seed)
        leader = cluster.start_and_elect()
        leader.stop(power=power)
        cluster.run(6000, stop=cluster.has_new_leader(leader))
        gaps.append(cluster.now - 3000)
    assert sorted(gaps)[35] <= limit_ms  # nine of ten; the others need a second election
    assert max(gaps) <= 1500


def test_one_wrong_clock_does_not_move_log_time() -> None:
    """Also if the leader is the host with the wrong clock."""
    leader_had_wrong_clock = set()
    for seed in range(30):
        cluster = SimulatedCluster(seed)
        leader = cluster.start_and_elect()
        leader.propose(Put("a", "k", "v"), lambda outcome: None)
        cluster.run(cluster.now + 1000)
        for host in cluster.hosts.values():
            host.stop(power=True)
        wrong = sorted(cluster.hosts)[seed % len(cluster.hosts)]
        cluster.hosts[wrong].clock.wall_offset_ms = 400 * 24 * 3600 * 1000
        leader = cluster.start_and_elect(until=cluster.now + 3000)
        leader_had_wrong_clock.add(leader.name == wrong)
        leader.propose(Put("a", "k", "w"), lambda outcome: None)
        cluster.run(cluster.now + 1000)
        correct = next(host for name, host in cluster.hosts.items() if name != wrong)
        assert correct.state_machine.last_timestamp_ms() <= correct.clock.wall_ms()
    assert leader_had_wrong_clock == {True, False}


def test_leader_with_hanging_flush_is_replaced() -> None:
    cluster = SimulatedCluster(1)
    leader = cluster.start_and_elect()
    answers: list[object] = []
    leader.disk_delay_ms = -1
    leader.propose(Put("a", "k", "v"), answers.append)
    cluster.run(9000, stop=cluster.has_new_leader(leader))
    assert 6000 <= cluster.now <= 7500
    leader.disk_delay_ms = 0
    cluster.run(cluster.now + 3000)
    executed = {tuple(host.store.executed) for host in cluster.hosts.values()}
    assert len(executed) == len(answers) == 1


def test_leadership_transfer_refuses_no_write() -> None:
    for seed in range(10):
        cluster = SimulatedCluster(seed)
        cluster.network.slow_frame_ratio = 0.0
        leader = cluster.start_and_elect()
        successor = next(name for name in cluster.voters if name != leader.name)
        answers: list[object] = []
        for host in cluster.hosts.values():
            host.propose(Put(host.name, "k", host.name), answers.append)
        cluster.run(3000 + seed)  # at different moments of a write
        leader.member.transfer_leadership(successor)
        for host in cluster.hosts.values():
            host.propose(Put(f"{host.name} later", "k", host.name), answers.append)
        cluster.run(3100, stop=cluster.has_new_leader(leader))
        assert cluster.leader() is cluster.hosts[successor]
        cluster.run(3600)
        assert [isinstance(answer, bytes) for answer in answers] == [True] * 6


def test_single_voter_answers_after_flush() -> None:
    for seed in range(60):
        cluster = SimulatedCluster(seed, voters=1, observers=1)
        voter, observer = cluster.start_and_elect(), cluster.hosts["o1"]
        answers: list[object] = []
        for number in range(20):
            voter.propose(Put(f"{number}", "k", f"{number}"), answers.append)
            cluster.run(cluster.now + cluster.rng.randrange(0, 3))
        acknowledged, copied = len(answers), list(observer.store.executed)
        voter.stop(power=True)
        voter.start()
        cluster.run(cluster.now + 3000)
        assert len(voter.store.executed) >= acknowledged
        assert voter.store.executed[: len(copied)] == copied
        assert observer.store.executed == voter.store.executed


@pytest.mark.parametrize("voters", [1, 2, 3])
@pytest.mark.parametrize("seed", range(8))
def test_member_joins_and_leaves_during_writes(voters: int, seed: int) -> None:
    cluster = SimulatedCluster(seed, voters=voters)
    first = cluster.start_and_elect()
    answers: list[object] = []

    def write(number: int, host: RaftHost = first) -> None:
        host.propose(Put(f"{number}", "k", f"{number}"), answers.append)

    for number in range(60):
        cluster.call_at(3000 + 100 * number, lambda number=number: write(number))
    cluster.run(4000)
    change_member(cluster, ConfChange("add", "x1"))
    joiner = cluster.hosts["x1"] = RaftHost(cluster, "x1")
    joiner.start()
    cluster.run(cluster.now + 500)
    change_member(cluster, ConfChange("nominate", "x1"))
    change_member(cluster, ConfChange("promote", "x1"))
    assert joiner.member.role == "follower"
    first.member.transfer_leadership("x1")
    cluster.run(cluster.now + 500)
    assert cluster.leader() is joiner
    first.member.transfer_leadership("x1")  # no effect: it is not the leader any more
    joiner.member.transfer_leadership(first.name)
    cluster.run(cluster.now + 500)
    change_member(cluster, ConfChange("demote", "x1"))
    assert joiner.member.role == "observer"
    change_member(cluster, ConfChange("remove", "x1"))
    cluster.run(10_000)
    # The member learns of its removal before it is disconnected.
    assert "x1" not in joiner.member.log.committed_conf(joiner.member.applied_index).member_ids
    assert not cluster.network.connections_of("x1")
    assert [type(answer) for answer in answers] == [bytes] * 60
    assert first.member.log.conf_state.voters == set(cluster.voters)


@pytest.mark.parametrize("voters", [1, 3])
@pytest.mark.parametrize("seed", range(4))
def test_removed_member_is_disconnected_after_a_second(voters: int, seed: int) -> None:
    cluster = SimulatedCluster(seed, voters=voters, observers=1)
    leader, removed = cluster.start_and_elect(), cluster.hosts["o1"]
    cluster.run(cluster.now + 1000)
    cluster.network.blocked.add((leader.name, "o1"))
    change_member(cluster, ConfChange("remove", "o1"))
    removed.propose(Put("late", "k", "late"), lambda outcome: None)
    cluster.run(cluster.now + 300)
    assert leader.name in cluster.network.connections_of("o1")
    cluster.run(cluster.now + 1000)
    assert not cluster.network.connections_of("o1")
    assert "late" not in leader.store.executed


@pytest.mark.parametrize("seed", range(4))
def test_each_removed_member_gets_its_own_second(seed: int) -> None:
    cluster = SimulatedCluster(seed, voters=1, observers=2)
    leader, removed = cluster.start_and_elect(), cluster.hosts["o2"]
    cluster.run(cluster.now + 1000)
    cluster.network.blocked |= {(leader.name, "o1"), (leader.name, "o2")}
    change_member(cluster, ConfChange("remove", "o1"))
    cluster.run(cluster.now + 500)
    change_member(cluster, ConfChange("remove", "o2"))
    cluster.run(cluster.now + 300)  # the second of o1 is over
    cluster.network.blocked.discard((leader.name, "o2"))
    cluster.run(cluster.now + 300)
    assert "o2" not in removed.member.log.committed_conf(removed.member.core.commit_index).member_ids
    cluster.run(cluster.now + 1000)
    assert not [*cluster.network.connections_of("o1"), *cluster.network.connections_of("o2")]


@pytest.mark.parametrize("returning", ["n3", "o1"])
@pytest.mark.parametrize("seed", range(4))
def test_returning_member_follows_new_leader(returning: str, seed: int) -> None:
    """Its own log does not contain the leader, so the members that it knows introduce the leader."""
    cluster = SimulatedCluster(seed, observers=1)
    first = cluster.start_and_elect()
    if first.name == returning:
        first.member.transfer_leadership("n1")
        cluster.run(cluster.now + 500)
    cluster.hosts[returning].stop(power=True)
    cluster.run(cluster.now + 2000)
    for change in ("add", "nominate", "promote"):
        change_member(cluster, ConfChange(change, "x1"))
        if change == "add":
            joiner = cluster.hosts["x1"] = RaftHost(cluster, "x1")
            joiner.start()
            cluster.run(cluster.now + 500)
    leader = cluster.leader()
    assert leader is not None
    leader.member.transfer_leadership("x1")
    cluster.run(cluster.now + 1000)
    assert cluster.leader() is joiner
    joiner.propose(Put("a", "k", "v"), lambda outcome: None)
    cluster.hosts[returning].start()
    cluster.run(cluster.now + 3000)
    assert cluster.leader() is joiner
    assert cluster.hosts[returning].store.registers.get("k") == "v"
    assert "x1" in cluster.hosts[returning].member.log.conf_state.member_ids


@pytest.mark.parametrize("power", [True, False])
@pytest.mark.parametrize("voters", [1, 2])
def test_leader_returns_after_crash_during_promotion(voters: int, power: bool) -> None:
    for seed in range(30):
        cluster = SimulatedCluster(seed, voters=voters, observers=1)
        leader = cluster.start_and_elect()
        change_member(cluster, ConfChange("nominate", "o1"))
        leader = cluster.leader() or leader
        leader.member.propose_conf_change(ConfChange("promote", "o1"), lambda outcome: None)
        leader.wake()
        cluster.run(cluster.now + seed % 6)
        leader.stop(power=power)
        cluster.run(cluster.now + 100)
        leader.start()
        answers: list[bytes | Problem] = []
        cluster.run(cluster.now + 3000)
        leader.propose(Put("a", "k", "v"), answers.append)
        cluster.run(cluster.now + 2000)
        assert [type(answer) for answer in answers] == [bytes], f"seed {seed}"
        assert {host.store.registers.get("k") for host in cluster.hosts.values()} == {"v"}


def write(began_ms: int, ended_ms: int, value: str) -> Operation:
    return Operation(began_ms, ended_ms, "write", value)


def read(began_ms: int, ended_ms: int, value: str | None) -> Operation:
    return Operation(began_ms, ended_ms, "read", value)


@pytest.mark.parametrize(
    ("operations", "expected"),
    [
        ([write(0, 1, "a"), read(2, 3, "a")], True),
        ([write(0, 1, "a"), read(2, 3, None)], False),
        ([write(0, 5, "a"), read(1, 2, None), read(3, 4, "a")], True),
        ([write(0, 5, "a"), read(1, 2, "a"), read(3, 4, None)], False),
        ([write(0, 1, "a"), write(2, NEVER, "b"), read(3, 4, "a"), read(5, 6, "b")], True),
        ([write(0, 1, "a"), write(2, NEVER, "b"), read(3, 4, "b"), read(5, 6, "a")], False),
    ],
)
def test_linearizability_checker(operations: list[Operation], expected: bool) -> None:
    assert is_linearizable(operations) is expected
