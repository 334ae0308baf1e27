"""Simulated clients and reporters.

Clients create, start, stop and destroy VMs on any host that answers; reporters send what the hosts observe. A client
repeats an unanswered request with the same Idempotency-Key, often on another host. Without a key it does not repeat it:
that could create a second VM.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.host.host_types import Acceleration, HostFacts
from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.cluster.commands import InitCluster
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.storage.image.commands import RecordImage, RemoveImage
from girginosvm.features.storage.pool.commands import ForgetDisk, ReportPool
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.http.backend import Result
from tests.simulation.raft.invariants import InvariantViolation
from tests.simulation.write.simulated_cluster import AgentStopped, WriteCluster, WriteHost

ADMIN = Actor(kind="local", id="local", name="root", role=Role.ADMIN)
# Problems of a command that the log has answered. They are final, though their type is temporary.
_FINAL_PROBLEM_CODES = ("no-node", "pool-unknown")
REQUEST_TIMEOUT_MS = 6000


class ClientResults:
    """What the clients know about their requests, by the `reason` of each request."""

    def __init__(self) -> None:
        self.done: dict[str, Result] = {}
        self.refused: dict[str, str] = {}  # problem codes of refused requests
        self.unanswered: set[str] = set()  # at least one attempt had no answer
        self.not_executed: set[str] = set()  # not executed, and not repeated
        self.unknown: set[str] = set()  # outcome unknown at the end


def host_facts(name: str) -> HostFacts:
    """Return the facts of a host that is small enough to become full."""
    return HostFacts(
        hostname=name,
        cpus=8,
        cpu_model="sim",
        memory_bytes=16 * GIB,
        kernel="6",
        os="sim",
        libvirt="9",
        qemu="7",
        acceleration=Acceleration.TCG,
        acceleration_reason="a simulation",
    )


class SimulatedClient:
    """Sends one request after the other until `until_ms`."""

    def __init__(self, cluster: WriteCluster, results: ClientResults, name: str, until_ms: int) -> None:
        self.cluster = cluster
        self.results = results
        self.name = name
        self.until_ms = until_ms
        self._count = 0

    async def run(self) -> None:
        rng = self.cluster.rng
        while self.cluster.now < self.until_ms:
            host = self._pick_host()
            command = self._random_command(host) if host is not None else None
            if command is not None:
                await self.request_until_answered(command)
            await asyncio.sleep(rng.randrange(5, 120) / 1000)

    async def request_until_answered(self, command: Command) -> None:
        """Repeat a request until its outcome is known."""
        self._count += 1
        reason = f"{self.name}.{self._count}"
        key = reason if self.cluster.rng.random() < 0.8 else ""
        end_ms = self.cluster.now + REQUEST_TIMEOUT_MS
        while self.cluster.now < end_ms:
            host = self._pick_host()
            if host is not None and await self._try_request(host, command, key, reason):
                return
            await asyncio.sleep(self.cluster.rng.randrange(1, 400) / 1000)
        self.results.unknown.add(reason)

    async def _try_request(self, host: WriteHost, command: Command, key: str, reason: str) -> bool:
        """Send a request once. True if it needs no other attempt."""
        try:
            answer = await host.agent.execute(command, ADMIN, key=key, reason=reason)
        except AgentStopped, OutcomeUnknown:
            self.results.unanswered.add(reason)
        except Problem as problem:
            if not isinstance(problem, Unavailable | NoQuorum) or problem.code in _FINAL_PROBLEM_CODES:
                self.results.refused[reason] = problem.code
                return True
            if reason not in self.results.unanswered | set(self.results.done) and self.cluster.rng.random() < 0.4:
                self.results.not_executed.add(reason)
                return True
        else:
            first_answer = self.results.done.setdefault(reason, answer)
            if (first_answer.value, first_answer.index) != (answer.value, answer.index):
                raise InvariantViolation(f"{reason} was answered with {first_answer}, then with {answer}")
            # Some clients repeat an answered request on another host, as if the answer was lost.
            return not key or self.cluster.rng.random() < 0.8
        if reason in self.results.unanswered and not key:
            self.results.unknown.add(reason)
            return True
        return False

    def _pick_host(self) -> WriteHost | None:
        hosts = [host for host in self.cluster.hosts.values() if host.database.ready and not host.paused]
        return self.cluster.rng.choice(hosts) if hosts else None

    def _random_command(self, host: WriteHost) -> Command | None:
        """Return a random command for what the host shows."""
        choices: tuple[tuple[Callable[[WriteHost], Command | None], int], ...] = (
            (self._create, 8),
            (self._change_power, 5),
            (self._destroy, 4),
            (self._change_network, 2),
            (self._remove_image, 1),
            (self._forget_disk, 1),
        )
        methods, weights = zip(*choices, strict=True)
        choose: Callable[[WriteHost], Command | None] = self.cluster.rng.choices(methods, weights)[0]
        return choose(host)

    def _pick_value(self, host: WriteHost, sql: str) -> Any:
        rows = host.database.rows(sql)
        return next(iter(self.cluster.rng.choice(rows).values())) if rows else None

    def _create(self, host: WriteHost) -> Command:
        network = self._pick_value(host, "SELECT name FROM network ORDER BY name") or "default"
        # There are few names, so clients often compete for the same name.
        name = f"m{self.cluster.rng.randrange(40)}"
        return CreateVm(
            name=name,
            image="tiny",
            network=network,
            memory_mb=self.cluster.rng.choice((64, 1024, 3000)),
            disk_gb=self.cluster.rng.choice((0, 5)),
            start=self.cluster.rng.random() < 0.7,
        )

    def _change_power(self, host: WriteHost) -> Command | None:
        vm = self._pick_value(host, "SELECT id FROM vm ORDER BY id")
        if vm is None:
            return None
        return self.cluster.rng.choice((StartVm(vm=vm), StopVm(vm=vm, force=True), RebootVm(vm=vm)))

    def _destroy(self, host: WriteHost) -> Command | None:
        vm = self._pick_value(host, "SELECT name FROM vm ORDER BY id")
        return DestroyVm(vm=vm, purge=self.cluster.rng.random() < 0.7, force=True) if vm else None

    def _change_network(self, host: WriteHost) -> Command:
        name = self._pick_value(host, "SELECT name FROM network WHERE name <> 'default' ORDER BY id")
        if name and self.cluster.rng.random() < 0.4:
            return RemoveNetwork(network=name)
        number = self.cluster.rng.randrange(30)
        return AddNetwork(name=f"n{number}", bridge=f"br{number}", cidr=f"10.{number}.0.0/29")

    def _remove_image(self, host: WriteHost) -> Command | None:
        name = self._pick_value(host, "SELECT name FROM image ORDER BY id")
        return RemoveImage(image=name) if name else None

    def _forget_disk(self, host: WriteHost) -> Command | None:
        disk = self._pick_value(host, "SELECT path FROM disk_kept ORDER BY id")
        return ForgetDisk(disk=disk) if disk else None


class Reporter:
    """Sends the reports of a host's reconcilers. Sometimes it tries to report for another node, which must be
    rejected."""

    def __init__(self, cluster: WriteCluster, host: WriteHost, until_ms: int) -> None:
        self.cluster = cluster
        self.host = host
        self.until_ms = until_ms

    async def run(self) -> None:
        rng = self.cluster.rng
        while self.cluster.now < self.until_ms:
            await asyncio.sleep(rng.randrange(50, 400) / 1000)
            if self.host.database.ready:
                for command in self._next_reports():
                    await self.report(command)
            if rng.random() < 0.1:
                await self._report_for_another_node()

    async def report(self, command: Command) -> object:
        """Send a report. Returns the value of the answer, or None if it was not accepted."""
        try:
            answer = await self.host.agent.reporter.report(command)
        except AgentStopped, Problem:
            return None
        assert isinstance(answer, Result)
        return answer.value

    def _next_reports(self) -> list[Command]:
        name, rng = self.host.name, self.cluster.rng
        reports: list[Command] = []
        sql = """SELECT vm.id, vm.generation, vm.doomed, vm.power FROM vm LEFT JOIN vm_found ON vm_found.vm = vm.id
                 WHERE vm.node = ? AND ifnull(vm_found.generation, 0) < vm.generation ORDER BY vm.id"""
        for row in self.host.database.rows(sql, name)[:4]:
            state = "gone" if row["doomed"] else "running" if row["power"] == "on" else "stopped"
            reports.append(ReportVm(vm=row["id"], node=name, state=state, observed_generation=row["generation"]))
        if rng.random() < 0.2:
            reports.append(ReportNode(node=name, name=name, facts=host_facts(name)))
        if rng.random() < 0.2:
            reports += [self.pool(row["id"]) for row in self.host.database.rows("SELECT id FROM pool ORDER BY id")]
        if rng.random() < 0.1:
            reports.append(self.image(f"image{rng.randrange(4)}"))
        return reports

    def pool(self, pool: str) -> ReportPool:
        """Return the report of a pool with space for some twenty VMs."""
        return ReportPool(
            pool=pool, node=self.host.name, capacity_bytes=64 * GIB, free_bytes=64 * GIB, allocated_bytes=0
        )

    def image(self, name: str) -> RecordImage:
        """Return the report of an image on this host."""
        return RecordImage(
            name=name,
            node=self.host.name,
            source="upload",
            sha256="0" * 64,
            size_bytes=1,
            virtual_bytes=GIB,
            format="qcow2",
            state="ready",
        )

    async def _report_for_another_node(self) -> None:
        other = self.cluster.rng.choice([name for name in self.cluster.hosts if name != self.host.name])
        try:
            await self.host.agent.reporter.report(ReportNode(node=other, name="lie", facts=host_facts("lie")))
        except AgentStopped, Problem:
            return
        else:
            raise InvariantViolation(f"a report of {self.host.name} for {other} was accepted")


async def start_with_tables(cluster: WriteCluster) -> None:
    """Start all hosts and create the tables, a pool, a network, all nodes and an image."""
    cluster.start()
    first = cluster.hosts["n1"]
    first_reporter = Reporter(cluster, first, 0)
    await asyncio.sleep(1.5)
    await first.agent.migrate()
    await asyncio.sleep(0.2)
    await first_reporter.report(InitCluster(pool_path="/srv"))
    pool = first.database.rows("SELECT id FROM pool")[0]["id"]
    await asyncio.sleep(0.2)
    for host in cluster.hosts.values():
        reporter = Reporter(cluster, host, 0)
        for command in (ReportNode(node=host.name, name=host.name, facts=host_facts(host.name)), reporter.pool(pool)):
            if await reporter.report(command) is None:
                raise InvariantViolation(f"{host.name} could not report before the storm")
    await first_reporter.report(first_reporter.image("tiny"))
