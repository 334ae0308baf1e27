"""A storm on the whole write path: clients, reporters and random faults from one seed, and the checks at the end."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from girginosvm.core.errors import Problem
from girginosvm.features.vm.vm.commands import CreateVm
from tests.simulation.raft.faults import Faults
from tests.simulation.raft.invariants import InvariantViolation
from tests.simulation.write import final_checks
from tests.simulation.write.clients import ADMIN, ClientResults, Reporter, SimulatedClient, start_with_tables
from tests.simulation.write.simulated_cluster import WriteCluster

CLIENTS = 4
SETUP_MS = 3000
STORM_MS = 4000
RECOVERY_TIMEOUT_MS = 20_000  # at most; longer than a client repeats a request


class StormCounts(NamedTuple):
    """Numbers of a storm: acknowledged, refused, unanswered and repeated requests, and elections."""

    acknowledged: int
    refused: int
    unanswered: int
    repeated: int
    terms: int


def run_storm(seed: int) -> StormCounts:
    """Run a storm. An error names the seed and the injected faults."""
    storm = WriteStorm(seed)
    try:
        storm.run()
    except Exception as error:
        faults = error.exceptions if isinstance(error, ExceptionGroup) else [error]
        raise InvariantViolation(
            f"SEEDS=1 FIRST={seed}: {list(faults)!r}; faults: {'; '.join(storm.faults)}"
        ) from error
    results, terms = storm.results, len(storm.cluster.invariants.leaders)
    return StormCounts(
        len(results.done), len(results.refused), len(results.unanswered), storm.cluster.applied_entries.repeated, terms
    )


class WriteStorm(Faults):
    """A storm on the write path. `run` raises InvariantViolation if an invariant does not hold."""

    cluster: WriteCluster

    def __init__(self, seed: int) -> None:
        self.results = ClientResults()
        super().__init__(WriteCluster(seed, voters=3, observers=seed % 2), SETUP_MS + STORM_MS)

    def run(self) -> None:
        try:
            self.cluster.run_to_end(self._scenario())
        finally:
            self.cluster.close()

    def _shift_clock(self) -> None:
        """Shift a clock by less than the 24 h for which requests are remembered. After a larger shift a leader treats a
        repeated key as new, as documented."""
        self._pick_host().clock.wall_offset_ms += self.cluster.rng.choice([-(10**7), 10**7, -5000, 5000])

    def trace(self) -> str:
        """Return a description of the run. It is equal for equal runs."""
        results = self.results
        client_results = (
            sorted(results.done),
            sorted(results.refused.items()),
            sorted(results.unknown),
            sorted(results.not_executed),
        )
        return f"{self.cluster.trace()} {self.cluster.applied_entries.last_index} {client_results}"

    async def _scenario(self) -> None:
        cluster = self.cluster
        await start_with_tables(cluster)
        self.cluster.call_later(50, self.inject_fault)
        async with asyncio.TaskGroup() as group:
            for number in range(CLIENTS):
                group.create_task(SimulatedClient(cluster, self.results, f"p{number}", self.until_ms).run())
            for host in cluster.hosts.values():
                group.create_task(Reporter(cluster, host, self.until_ms).run())
            group.create_task(self._end_faults_later())
        await self._wait_until_equal()
        final_checks.check_replicas(cluster)
        final_checks.check_results(self.results, cluster.applied_entries)
        final_checks.check_rows(cluster.hosts["n1"].database)

    async def _end_faults_later(self) -> None:
        await asyncio.sleep((self.until_ms - self.cluster.now) / 1000)
        self.end_faults()

    async def _wait_until_equal(self) -> None:
        """After the storm a write must succeed, and all hosts must apply it."""
        cluster = self.cluster
        end_ms = cluster.now + RECOVERY_TIMEOUT_MS
        command = CreateVm(name="after", image="missing")
        while True:
            try:
                await cluster.hosts["n1"].agent.execute(command, ADMIN, reason="after")
            except Problem as problem:
                if problem.code == "image-missing":
                    break
            if cluster.now > end_ms:
                raise InvariantViolation("no write is possible after the storm")
            await asyncio.sleep(0.05)
        while len({host.state_machine.applied_index() for host in cluster.hosts.values()}) > 1:
            if cluster.now > end_ms:
                indexes = {name: host.state_machine.applied_index() for name, host in cluster.hosts.items()}
                raise InvariantViolation(f"some hosts have not applied all entries: {indexes}")
            await asyncio.sleep(0.05)
