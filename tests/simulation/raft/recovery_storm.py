"""A storm with a recovery after quorum loss, defined by one seed.

Most voters are lost for ever. An administrator confirms that, and a survivor continues alone, by production code
(`raft.consensus.recovery`, `daemon.raft_process.recovery`), also if it crashes on the way. Then the lost hosts come
back with their old data, and new nodes join.
"""

from __future__ import annotations

import asyncio
import tempfile
from collections import defaultdict
from pathlib import Path

import msgspec

from girginosvm.core import codec
from girginosvm.core.access import Actor, Role
from girginosvm.core.codec import Outcome
from girginosvm.core.errors import Problem
from girginosvm.core.log_entries import ConfChange, Entry
from girginosvm.daemon.raft_process import recovery as recovery_steps
from girginosvm.raft.cluster_node import build_status
from girginosvm.raft.consensus import recovery as recovery_check
from girginosvm.raft.log.raft_log import conf_state_of
from girginosvm.raft.raw_node import RawNode
from girginosvm.raft.single_node import SingleNode
from tests.simulation.raft.faults import Faults
from tests.simulation.raft.invariants import Invariants, InvariantViolation
from tests.simulation.raft.linearizability import Operation
from tests.simulation.raft.register_state_machine import Put
from tests.simulation.raft.simulated_cluster import QUIET, RaftHost, SimulatedCluster
from tests.simulation.raft.storm import SHORT_RETENTION, Client, Storm
from tests.simulation.raft.timeline import SeededRandomSource

DECISION_DELAY_MS = 2500  # until the administrator decides to recover
ENDS_MS = 9500
ROOT = msgspec.msgpack.encode(Actor("local", "local", "root", Role.ADMIN, "local"))


class TwoClusterInvariants(Invariants):
    """The invariants of a run with an old and a recovered cluster. Each has its own applied entries, but they share no
    leader, and no term and index (`leaders`, `entry_digests`)."""

    def __init__(self) -> None:
        super().__init__()
        self.recovered: set[str] = set()
        self._committed_after_recovery: dict[int, tuple[int, int]] = {}
        self.last_change_index = 0  # index of the newest membership change that the old cluster has applied

    def check_applied(self, name: str, entry: Entry) -> None:
        if entry.change is not None and name not in self.recovered:
            self.last_change_index = max(self.last_change_index, entry.index)
        super().check_applied(name, entry)

    def entries_of_cluster(self, name: str) -> dict[int, tuple[int, int]]:
        return self._committed_after_recovery if name in self.recovered else self.committed

    def check_node(self, name: str, run_number: int, node: RawNode) -> None:
        super().check_node(name, run_number, node)
        leader = node.core.leader
        if leader and (leader in self.recovered) != (name in self.recovered):
            raise InvariantViolation(f"{name} follows {leader}, which belongs to the other cluster")


class RecoveringCluster(SimulatedCluster):
    """A cluster that splits in two by the recovery. `recovered` are the members of the new one."""

    invariants: TwoClusterInvariants

    def __init__(self, seed: int, *, voters: int, observers: int) -> None:
        # Depending on the seed, a new node gets a snapshot or reads the whole log, which contains the old members.
        retention = SHORT_RETENTION if seed // 4 % 2 else None
        super().__init__(
            seed, voters=voters, observers=observers, retention=retention, invariants=TwoClusterInvariants()
        )
        self.recovered = self.invariants.recovered

    def leader(self) -> RaftHost | None:
        """Return the leader of the old cluster. None after the recovery: membership changes by the old agents end
        there."""
        return None if self.recovered else super().leader()


class RecoveryStorm(Storm):
    """A storm that ends with a recovery. `outcome` is "recovered", or the code of the reason why nothing had to be
    recovered. `is_complete` is True if the recovery promises that no data is lost."""

    extra_faults = ("add_node",)
    ends_ms = ENDS_MS

    def __init__(self, seed: int) -> None:
        cluster = RecoveringCluster(seed, voters=2 + seed % 4, observers=seed // 8 % 2)
        Faults.__init__(self, cluster, 10**9)
        self.recovering_cluster = cluster
        self.operations = defaultdict(list[Operation])
        self.acknowledged: list[str] = []
        self.refused: list[str] = []
        self.started_writes: dict[str, tuple[str, int]] = {}
        self.running_clients = 4
        self.outcome = ""
        self.is_complete = False

    def pick_running_host(self) -> RaftHost | None:
        """Return a random running host, after the recovery one of the recovered cluster."""
        names = self.recovering_cluster.recovered or set(self.cluster.hosts)
        up = [host for name, host in self.cluster.hosts.items() if name in names and host.up and not host.paused]
        return self.cluster.rng.choice(up) if up else None

    def run(self) -> None:
        """Run the storm. InvariantViolation if an invariant does not hold."""
        cluster = self.recovering_cluster
        cluster.start()
        for number in range(self.running_clients):
            cluster.call_later(500 + number, Client(self, number).run_next_operation)
        cluster.call_later(700, self._add_node)
        cluster.call_later(1000, self.inject_fault)
        self.until_ms = cluster.rng.randrange(2500, 4000)
        cluster.run(self.until_ms - 300)
        if cluster.rng.random() < 0.5:
            self._isolate()  # this host misses entries when the others are destroyed
        cluster.run(self.until_ms)
        survivor = cluster.rng.choice(list(cluster.hosts.values()))
        self._destroy_voters(survivor)
        cluster.run(cluster.now + DECISION_DELAY_MS)
        with tempfile.TemporaryDirectory() as folder:
            recovered = self._plan_recovery(survivor, Path(folder))
            if recovered is None:
                return
            self._recover(recovered, Path(folder))
        self._restart_lost_hosts(recovered)
        self._check_recovered_cluster(recovered)

    def _destroy_voters(self, survivor: RaftHost) -> None:
        """Destroy at least half of the voters that the survivor knows, and sometimes more."""
        cluster = self.recovering_cluster
        voters = survivor.node.log.conf_state.voters if survivor.node else frozenset(cluster.voters)
        others = sorted(voters - {survivor.name})
        cluster.rng.shuffle(others)
        fewest = min(len(voters) - len(voters) // 2, len(others))
        cluster.lost_hosts = set(others[: cluster.rng.randrange(fewest, len(others) + 1)])
        for name in sorted(cluster.lost_hosts):
            cluster.hosts[name].stop(power=cluster.rng.random() < 0.5)
        self.end_faults()

    def _plan_recovery(self, survivor: RaftHost, folder: Path) -> RaftHost | None:
        """Follow the instructions of the recovery command. Return the host that may continue, with the plan on its
        disk; None if there is nothing to recover."""
        for _ in range(len(self.cluster.hosts)):
            node = survivor.member
            status = build_status(
                node,
                survivor.journal_writer.journal,
                self.cluster.now,
                last_timestamp_ms=survivor.store.last_timestamp_ms(),
            )
            view = recovery_check.recovery_view(status)
            logs = {
                peer: self.cluster.hosts[peer].member.log.last_entry_id
                for peer in node.connected_peers
                if self.cluster.hosts[peer].up
            }
            lost = (view.members | view.voters | view.electable) & self.recovering_cluster.lost_hosts
            decision = recovery_check.check_recovery(view, lost, logs, {})
            if isinstance(decision, recovery_check.RecoveryPlan):
                # The promise holds for the voters that this log knows: others may have continued without this host's
                # vote.
                self.is_complete = (
                    decision.no_data_lost
                    and node.log.conf_index >= self.recovering_cluster.invariants.last_change_index
                )
                request = recovery_check.RecoveryRequest(tuple(sorted(lost)), (), "hosts destroyed", ROOT)
                recovery_steps.save_plan(folder, status, request, survivor.clock, SeededRandomSource(self.cluster))
                return survivor
            if decision.code == "recover-elsewhere":
                survivor = self.cluster.hosts[max(logs, key=lambda peer: (logs[peer].term, logs[peer].index))]
            elif decision.code in ("recover-needless", "recover-no-log", "recover-unaccounted"):
                self.outcome = decision.code
                return None
            else:
                raise InvariantViolation(f"{survivor.name}: {decision.code}: {decision.reason}")
        raise InvariantViolation("each survivor reports that another one has a longer log")

    def _recover(self, host: RaftHost, folder: Path) -> None:
        """Switch the other hosts off, and restart this one until the recovery is complete. Its process crashes on the
        way."""
        cluster = self.recovering_cluster
        self.kept_requests = self._requests_in_log(host) | set(host.store.executed)
        for other in cluster.hosts.values():
            other.stop(power=False)
        cluster.lost_hosts = set(cluster.hosts) - {host.name}
        cluster.recovered.add(host.name)
        for attempt in range(12):
            host.disk.operations_left = (
                cluster.rng.randrange(0, 14) if attempt < 10 and cluster.rng.random() < 0.7 else -1
            )
            try:
                asyncio.run(self._run_recovery_process(host, folder))
            except Problem, OSError:
                pass
            else:
                break
            finally:
                host.disk.operations_left = -1
                host.disk = host.disk.reopen(cluster.rng)
                host.state_machine = host.state_machine.reopen(cluster.rng)
        if list(folder.iterdir()):
            raise InvariantViolation("the recovery plan is never completed")
        host.start()
        self.outcome = "recovered"

    async def _run_recovery_process(self, host: RaftHost, folder: Path) -> None:
        """Run the raft process once, composed as in `daemon.raft_process`."""
        store, rng = host.store, SeededRandomSource(self.cluster)
        plan = recovery_steps.load_plan(folder, host.name)
        _, journal = host.open_journal()
        if plan is not None:
            conf_state = conf_state_of(journal) or self.cluster.founding
            recovery_steps.rewrite_journal(journal, conf_state, plan, QUIET, log_time_ms=store.last_timestamp_ms())
        node = SingleNode(journal, store, host.clock, QUIET, node=host.name)
        await node.start()

        async def propose_event(command: bytes) -> bytes:
            """Propose a write instead of the event: the registers have no events."""
            request_id = codec.decode_envelope(command).request_id
            await node.propose(msgspec.msgpack.encode(Put(request_id, "recovered", request_id)))
            return codec.encode(Outcome(node.status().applied_index))

        try:
            if plan is not None:
                await recovery_steps.record_event(
                    folder, plan, propose_event, host.clock, rng, log_time_ms=store.last_timestamp_ms()
                )
        finally:
            await node.stop()

    @staticmethod
    def _requests_in_log(host: RaftHost) -> set[str]:
        """Return the requests in the survivor's log, acknowledged or not."""
        log = host.member.log
        entries = [log.entry(index) for index in range(log.first_index, log.last_entry_id.index + 1)]
        return {msgspec.msgpack.decode(data, type=Put).id for entry in entries for data in entry.commands}

    def _restart_lost_hosts(self, host: RaftHost) -> None:
        """Start the lost hosts with their old data, and add two new nodes, one after the other."""
        cluster = self.recovering_cluster
        lost_names = sorted(cluster.lost_hosts)
        cluster.lost_hosts = set()
        for name in lost_names:
            cluster.call_later(cluster.rng.randrange(0, 1500), cluster.hosts[name].start)
        for name in ("y1", "y2"):
            cluster.recovered.add(name)
            for kind in ("add", "nominate", "promote"):
                self._change_member(host, ConfChange(kind, name))
                if kind == "add":
                    joiner = cluster.hosts[name] = cluster.create_host(name)
                    joiner.joined_conf_state = host.member.log.conf_state
                    joiner.start()
                if kind == "nominate" and cluster.rng.random() < 0.3:
                    host.stop(power=True)
                    host.start()
        cluster.run(max(cluster.now, ENDS_MS), stop=lambda: not self.running_clients and cluster.now > ENDS_MS)
        cluster.run(cluster.now + 8000, stop=lambda: not self.running_clients)

    def _change_member(self, host: RaftHost, change: ConfChange) -> None:
        answers: list[bytes | Problem] = []
        while b"" not in answers:
            if len(answers) > 40:
                raise InvariantViolation(f"{change} is never committed: {answers[-1]}")
            leader = next(
                (
                    candidate
                    for candidate in self._recovered_hosts()
                    if candidate.up and candidate.member.core.is_leader
                ),
                host,
            )
            leader.member.propose_conf_change(change, answers.append)
            leader.wake()
            self.cluster.run(self.cluster.now + 150)

    def _recovered_hosts(self) -> list[RaftHost]:
        return [
            self.cluster.hosts[name] for name in sorted(self.recovering_cluster.recovered) if name in self.cluster.hosts
        ]

    def _check_recovered_cluster(self, host: RaftHost) -> None:
        answers: list[bytes | Problem] = []
        host.propose(Put("last", "last", "last"), answers.append)
        self.cluster.run(self.cluster.now + 6000, stop=lambda: bool(answers) and self._recovered_hosts_equal())
        if not answers or not isinstance(answers[-1], bytes) or not self._recovered_hosts_equal():
            raise InvariantViolation(f"no write is possible after the recovery: {answers}")
        executed = host.store.executed
        if len(executed) != len(set(executed)):
            raise InvariantViolation("a request was executed twice")
        acknowledged = set(self.acknowledged)
        required = acknowledged
        if not self.is_complete:
            required &= self.kept_requests | self._requests_after_recovery()
        lost = required - set(executed)
        if lost:
            raise InvariantViolation(
                f"acknowledged, {'promised' if self.is_complete else 'kept'}, and lost: {sorted(lost)}"
            )
        wrongly_executed = set(self.refused) & set(executed)
        if wrongly_executed:
            raise InvariantViolation(f"refused as not executed, but executed: {sorted(wrongly_executed)}")
        if self.is_complete:
            self._check_linearizability(set(executed))
        for other in self.cluster.hosts.values():
            if other.member.stop_reason or (
                other.name not in self.recovering_cluster.recovered and "last" in other.store.registers
            ):
                raise InvariantViolation(
                    f"{other.name} of the old cluster: {other.member.stop_reason or 'has a write of the new cluster'}"
                )

    def _requests_after_recovery(self) -> set[str]:
        """Return the requests that were first sent after the recovery."""
        return {
            name for name, (_, began_ms) in self.started_writes.items() if began_ms > self.until_ms + DECISION_DELAY_MS
        }

    def _recovered_hosts_equal(self) -> bool:
        """True if the new members have applied the same entries and know only each other as members."""
        hosts = self._recovered_hosts()
        return all(
            host.store.executed == hosts[0].store.executed
            and host.member.log.conf_state.member_ids == self.recovering_cluster.recovered
            and host.member.core.voters == self.recovering_cluster.recovered
            and "last" in host.store.registers
            for host in hosts
        )
