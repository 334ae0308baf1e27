"""A storm: a simulated run with random faults, defined by one seed. Clients write and read meanwhile, and the result is
checked at the end."""

from __future__ import annotations

import itertools
from collections import defaultdict

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.apply.snapshot_coordinator import REPLACEMENT_STALL_MS
from girginosvm.raft.consensus.core import Timeouts
from girginosvm.raft.transport.dialer import needs_connection
from tests.simulation.raft.fault_steps import lose_host
from tests.simulation.raft.faults import Faults
from tests.simulation.raft.invariants import InvariantViolation
from tests.simulation.raft.linearizability import NEVER, Operation, is_linearizable
from tests.simulation.raft.register_state_machine import Put
from tests.simulation.raft.simulated_cluster import RaftHost, SimulatedCluster

CLIENTS = 4
KEYS = 5
STORM_MS = 7000
HOUR_MS = 3_600_000
# A host that is down for half a second needs a snapshot.
SHORT_RETENTION = Retention(compact_after_entries=12, trailing_entries=3)


class Client:
    """Writes and reads on random running hosts. A write is repeated with the same id until its outcome is known."""

    def __init__(self, storm: Storm, number: int) -> None:
        self.storm = storm
        self.number = number
        self._count = itertools.count(1)

    def run_next_operation(self) -> None:
        cluster = self.storm.cluster
        if cluster.now >= self.storm.ends_ms:
            self.storm.running_clients -= 1
            return
        key = f"k{cluster.rng.randrange(KEYS)}"
        if cluster.rng.random() < 0.6:
            name = f"c{self.number}.{next(self._count)}"
            self._write(Put(name, key, name), cluster.now, [])
        else:
            self._read(key, cluster.now)

    def _pause(self) -> None:
        self.storm.cluster.call_later(self.storm.cluster.rng.randrange(1, 60), self.run_next_operation)

    def _write(self, put: Put, began_ms: int, uncertain_attempts: list[bool]) -> None:
        """Write once. `uncertain_attempts` has an item for each earlier attempt that may have been executed."""
        cluster = self.storm.cluster
        host = self.storm.pick_running_host()
        if host is None or host.node is None:
            cluster.call_later(50, lambda: self._write(put, began_ms, uncertain_attempts))
            return
        run_number, is_answered = host.run_number, [False]

        def check_again() -> None:
            """Repeat the write if the host has crashed or does not answer."""
            if not is_answered[0] and (host.run_number != run_number or cluster.now > began_ms + 20_000):
                is_answered[0] = True
                uncertain_attempts.append(True)
                self._write(put, began_ms, uncertain_attempts)
            elif not is_answered[0]:
                cluster.call_later(100, check_again)

        def answer(outcome: bytes | Problem) -> None:
            if is_answered[0]:
                return
            is_answered[0] = True
            if isinstance(outcome, bytes):
                self.storm.acknowledged.append(put.id)
                self.storm.operations[put.key].append(Operation(began_ms, cluster.now, "write", put.value))
                self._pause()
            elif isinstance(outcome, Unavailable | NoQuorum) and not uncertain_attempts and cluster.rng.random() < 0.5:
                self.storm.refused.append(put.id)  # not executed, and not repeated
                self._pause()
            else:
                if not isinstance(outcome, Unavailable | NoQuorum):
                    uncertain_attempts.append(True)
                cluster.call_later(cluster.rng.randrange(1, 40), lambda: self._write(put, began_ms, uncertain_attempts))

        host.propose(put, answer)
        cluster.call_later(100, check_again)
        self.storm.started_writes[put.id] = (put.key, began_ms)

    def _read(self, key: str, began_ms: int) -> None:
        cluster = self.storm.cluster
        host = self.storm.pick_running_host()
        if host is None or host.node is None:
            self._pause()
            return
        run_number, is_answered = host.run_number, [False]

        def check_again() -> None:
            if not is_answered[0] and host.run_number != run_number:
                self._pause()
            elif not is_answered[0]:
                cluster.call_later(100, check_again)

        def done(problem: Problem | None) -> None:
            is_answered[0] = True
            if problem is None:
                self.storm.operations[key].append(
                    Operation(began_ms, cluster.now, "read", host.store.registers.get(key))
                )
            self._pause()

        host.node.read_index(done)
        host.wake()
        cluster.call_later(100, check_again)


class Storm(Faults):
    """A run with random faults. `run` raises InvariantViolation if an invariant does not hold."""

    extra_faults = ("add_node", "lose_database", "lose_database")
    ends_ms = STORM_MS  # clients stop then
    recovery_timeout_ms = 8000  # at most; longer than the timeout of a proposal
    write_timeout_ms = 4000  # for the last write

    def __init__(self, seed: int, *, dedup: bool = True) -> None:
        cluster = SimulatedCluster(
            seed, voters=5 if seed % 4 == 0 else 3, observers=seed % 3, dedup=dedup, retention=SHORT_RETENTION
        )
        super().__init__(cluster, STORM_MS - 1000)
        self.operations: dict[str, list[Operation]] = defaultdict(list)
        self.acknowledged: list[str] = []
        self.refused: list[str] = []
        self.started_writes: dict[str, tuple[str, int]] = {}
        self.running_clients = CLIENTS

    def pick_running_host(self) -> RaftHost | None:
        up = [host for host in self.cluster.hosts.values() if host.up and not host.paused]
        return self.cluster.rng.choice(up) if up else None

    def run(self) -> None:
        cluster = self.cluster
        cluster.start()
        for number in range(CLIENTS):
            cluster.call_later(500 + number, Client(self, number).run_next_operation)
        cluster.call_later(1000, self.inject_fault)
        cluster.on_snapshot_installed = self.lose_power_after_install
        cluster.run(STORM_MS)
        self.end_faults()
        cluster.run(
            STORM_MS + self.recovery_timeout_ms,
            stop=lambda: not self.running_clients and not self._is_fetching_snapshot(),
        )
        self._check_result()

    def _is_fetching_snapshot(self) -> bool:
        """True if a host waits for a snapshot: it refuses writes until then."""
        return any(host.member.snapshot_wait_reason for host in self.cluster.hosts.values())

    def _check_result(self) -> None:
        cluster = self.cluster
        answers: list[bytes | Problem] = []
        reference = self._reference_host()
        # The id stays the same, since a snapshot may already contain the write.
        while not answers or isinstance(answers[-1], OutcomeUnknown):
            reference.propose(Put("last", "last", "last"), answers.append)
            count = len(answers)
            cluster.run(cluster.now + self.write_timeout_ms, stop=lambda count=count: len(answers) > count)
            if len(answers) == count or len(answers) > 3:
                break
        cluster.run(cluster.now + self.write_timeout_ms, stop=self._all_hosts_equal)
        cluster.run(cluster.now + 3000, stop=lambda: not self._wrong_connections())
        if not answers or not isinstance(answers[-1], bytes):
            raise InvariantViolation(f"no write is possible after the storm: {answers}")
        executed = reference.store.executed
        if len(executed) != len(set(executed)):
            raise InvariantViolation("a request was executed twice")
        missing = set(self.acknowledged) - set(executed)
        if missing:
            raise InvariantViolation(f"acknowledged and lost: {sorted(missing)}")
        wrongly_executed = set(self.refused) & set(executed)
        if wrongly_executed:
            raise InvariantViolation(f"refused as not executed, but executed: {sorted(wrongly_executed)}")
        for host in cluster.hosts.values():
            if host.store.executed != executed:
                raise InvariantViolation(f"{host.name} and {reference.name} differ")
            if host.member.log.conf_state != reference.member.log.conf_state:
                raise InvariantViolation(f"{host.name} and {reference.name} have different member lists")
            if host.member.core.voters != host.member.log.conf_state.voters:
                raise InvariantViolation(f"{host.name}'s core and log have different voters")
        if wrong_connections := self._wrong_connections():
            raise InvariantViolation(
                f"possible leaders: {sorted(self._electable())}; missing or needless connections: {wrong_connections}"
            )
        self._check_linearizability(set(executed))

    def _electable(self) -> frozenset[str]:
        return self._reference_host().member.log.conf_state.electable

    def _reference_host(self) -> RaftHost:
        """Return the host that the others are compared with."""
        return next(iter(self.cluster.hosts.values()))

    def _wrong_connections(self) -> list[tuple[str, str]]:
        """Return pairs of hosts with a missing or a needless connection."""
        return [
            (name, peer)
            for name, peer in itertools.combinations(sorted(self.cluster.hosts), 2)
            if needs_connection(name, peer, self._electable()) != (peer in self.cluster.network.connections_of(name))
        ]

    def _all_hosts_equal(self) -> bool:
        """True if all hosts have applied the same entries and have the same member list."""
        reference = self._reference_host()
        return all(
            host.store.applied_index() == reference.store.applied_index()
            and host.member.log.conf_state == reference.member.log.conf_state
            and "last" in host.store.registers
            for host in self.cluster.hosts.values()
        )

    def _check_linearizability(self, executed: set[str]) -> None:
        for name, (key, began_ms) in self.started_writes.items():
            if name in executed and name not in set(self.acknowledged):
                self.operations[key].append(Operation(began_ms, NEVER, "write", name))
        for key, operations in sorted(self.operations.items()):
            if not is_linearizable(operations):
                raise InvariantViolation(f"the reads of {key} are not linearizable")


class ReplacementStorm(Storm):
    """A storm in which operators have databases replaced by those of other members. ``replaced`` has the answers."""

    extra_faults = ("add_node", *["replace_database"] * 8)
    recovery_timeout_ms = REPLACEMENT_STALL_MS + Storm.recovery_timeout_ms

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.replaced: list[bytes | Problem] = []

    def _replace_database(self) -> None:
        host = self._pick_host()
        if host.node is not None:
            source = self.cluster.rng.choice([name for name in self.cluster.hosts if name != host.name])
            host.node.replace_database(source, self.replaced.append)
            host.wake()


class HardStorm(Storm):
    """A storm with slow hosts: a flush takes up to 1 s, a round trip up to 200 ms, a pause up to 5 s. Clocks are hours
    off, and at the end a minority of the voters is lost for good."""

    extra_faults = (*Storm.extra_faults, "halt_apply", "halt_apply")
    longest_pause_ms = 5000
    recovery_timeout_ms = 40_000
    write_timeout_ms = 20_000

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        cluster = self.cluster
        cluster.timing = Timeouts()
        cluster.network.delay_ms = cluster.rng.choice([0, 2, 20, 50, 100])
        disk_delay_range = cluster.rng.choice([(0, 10), (10, 50), (50, 300), (10, 1000), (500, 1000)])
        for host in cluster.hosts.values():
            host.disk_delay_ms = host.normal_delay_ms = cluster.rng.randrange(*disk_delay_range)
            host.clock.wall_offset_ms = cluster.rng.randrange(-12, 12) * HOUR_MS
        self.lost_hosts: list[str] = []

    def end_faults(self) -> None:
        super().end_faults()
        names = list(self.cluster.hosts)
        self.cluster.rng.shuffle(names)
        for name in names:
            if self.cluster.rng.random() < 0.7 and self._can_lose(name):
                self.lost_hosts.append(name)
                lose_host(self.cluster, self.cluster.hosts.pop(name))

    def _can_lose(self, name: str) -> bool:
        """True if the remaining hosts have the state, and a majority of the voters by every member list that a host may
        still use."""
        hosts = [host.node for host in self.cluster.hosts.values()]
        if any(node is None or node.snapshot_wait_reason for node in hosts):
            return False
        remaining = self.cluster.hosts.keys() - {name}
        conf_states = [conf_state for node in hosts if node is not None for _, conf_state in node.log._conf_history]
        return all(2 * len(conf_state.voters & remaining) > len(conf_state.voters) for conf_state in conf_states)
