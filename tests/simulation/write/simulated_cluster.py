"""The whole write path in virtual time. Each host has an agent with the production executor, the production raft node
and state machine, and SQLite.

Simulated are the clock, the network, the disks, and the socket between agent and raft process.
"""

from __future__ import annotations

import asyncio
import math
import shutil
import tempfile
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

from girginosvm.core import codec
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.clock import new_request_id
from girginosvm.core.errors import OutcomeUnknown, Problem, Unavailable
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.daemon.agent.reporter import Reporter
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.secrets import Keyring
from girginosvm.features.registry import REGISTRY
from girginosvm.http.backend import Result
from girginosvm.state.later_tables import LaterTables
from girginosvm.state.reader import ReaderPool
from tests.simulation.raft.simulated_cluster import RaftHost, SimulatedCluster
from tests.simulation.raft.timeline import SeededRandomSource
from tests.simulation.simulated_node import VirtualTimeLoop
from tests.simulation.write.applied_entries import AppliedEntries
from tests.simulation.write.simulated_database import Database

MEMORY_DIRECTORY = Path("/dev/shm")  # flushes cost nothing there
RESPONSE_TIMEOUT_S = 15.0  # as in production


class AgentStopped(Exception):
    """The agent has stopped during the request: the caller does not know the outcome."""


class Agent:
    """The agent process of a host. It survives the end of its raft process, but not a power loss."""

    def __init__(self, host: WriteHost) -> None:
        self.host = host
        # Dicts keep the order. The order of a set depends on memory addresses, so a seed would not replay exactly.
        self._pending: dict[asyncio.Future[bytes], None] = {}
        self._tasks: dict[asyncio.Task[Result], None] = {}
        cluster = host.cluster
        self._readers = ReaderPool(host.database.path, LaterTables(REGISTRY.features))
        self._executor = Executor(
            REGISTRY,
            self._readers,
            self._propose,
            keyring=Keyring(b"k" * 32, random_source=SeededRandomSource(cluster)),
            hash_password=str,
            clock=host.clock,
            random_source=SeededRandomSource(cluster),
            read_barrier=self._wait_until_current,
        )
        node = Actor(kind="node", id=f"node:{host.name}", name=host.name, role=Role.ADMIN)
        self.reporter = Reporter(lambda command: self.execute(command, node))
        self.reporter.start(host.state_machine.applied_index())

    async def execute(self, command: Command, actor: Actor, *, key: str = "", reason: str = "") -> Result:
        """Execute a command as the HTTP server does. Raises AgentStopped, or what the executor raises."""
        if not self.host.database.ready:  # an agent does not listen before it has tables
            raise AgentStopped
        task = asyncio.get_running_loop().create_task(
            self._executor.execute(command, actor, idempotency_key=key, reason=reason)
        )
        self._tasks[task] = None
        await asyncio.wait([task])
        self._tasks.pop(task, None)
        if task.cancelled():
            raise AgentStopped
        return task.result()

    async def migrate(self) -> None:
        """Create the tables, as the raft process does before it serves clients."""
        database, rng = self.host.database, SeededRandomSource(self.host.cluster)
        request_id = new_request_id(self.host.clock, rng, not_before_ms=database.last_timestamp_ms())
        command = database.state_machine.schema_command(request_id, self.host.name)
        if command is not None:
            outcome = codec.decode_outcome(await self._propose(command))
            assert outcome.problem is None, outcome.problem

    def on_raft_process_ended(self) -> None:
        """Fail all pending requests."""
        for future in self._pending:
            if not future.done():
                future.set_exception(OutcomeUnknown("connection-lost", "the raft process ended"))

    def crash(self) -> None:
        """Cancel all running requests."""
        for task in self._tasks:
            task.cancel()
        self._readers.close()

    async def _propose(self, command: bytes) -> bytes:
        return await self._send_to_raft_process(lambda answer: self.host.member.propose(command, answer))

    async def _wait_until_current(self) -> None:
        await self._send_to_raft_process(
            lambda answer: self.host.member.read_index(lambda problem: answer(problem or b""))
        )

    async def _send_to_raft_process(self, send_request: Callable[[Callable[[bytes | Problem], None]], None]) -> bytes:
        if not self.host.up:
            raise Unavailable("raft-away", "the Raft service of this node does not respond", retry_after_s=1)
        future: asyncio.Future[bytes] = asyncio.get_running_loop().create_future()
        self._pending[future] = None

        def answer(outcome: bytes | Problem) -> None:
            if not future.done() and isinstance(outcome, Problem):
                future.set_exception(outcome)
            elif not future.done():
                assert isinstance(outcome, bytes)
                future.set_result(outcome)

        send_request(answer)
        self.host.wake()
        try:
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
                return await future
        except TimeoutError as error:
            raise OutcomeUnknown("no-answer", "the raft process did not answer in time") from error
        finally:
            self._pending.pop(future, None)


class WriteHost(RaftHost):
    """A host with a raft process, an agent and a database."""

    cluster: WriteCluster
    agent: Agent

    @property
    def database(self) -> Database:
        assert isinstance(self.state_machine, Database)
        return self.state_machine

    def start(self) -> None:
        super().start()
        if not hasattr(self, "agent"):
            self.agent = Agent(self)

    def stop(self, *, power: bool) -> None:
        was_up = self.up
        if was_up:
            self.agent.on_raft_process_ended()
        agent_ends = was_up and (power or self.cluster.rng.random() < 0.3)
        if agent_ends:
            self.agent.crash()
        super().stop(power=power)
        if agent_ends:
            self.agent = Agent(self)


class WriteCluster(SimulatedCluster):
    """A simulated cluster with databases and agents. `close` removes its files. `applied_entries` contains the results
    of all state machines."""

    hosts: dict[str, WriteHost]  # type: ignore[assignment]

    def __init__(self, seed: int, *, voters: int = 3, observers: int = 0) -> None:
        self._directory = Path(
            tempfile.mkdtemp(prefix="girginosvm-sim-", dir=MEMORY_DIRECTORY if MEMORY_DIRECTORY.is_dir() else None)
        )
        self.applied_entries = AppliedEntries()
        super().__init__(seed, voters=voters, observers=observers)
        self.loop = ClusterLoop(self)

    def create_host(self, name: str) -> RaftHost:
        return WriteHost(self, name)

    def create_state_machine(self, name: str) -> Database:  # type: ignore[override]
        def record_entry(database: Database, entry: Entry, applied: ApplyResult) -> None:
            self.applied_entries.add(name, entry, applied, database.fingerprint)

        return Database(self._directory / name, record_entry)

    def run_to_end(self, scenario: Coroutine[Any, Any, None]) -> None:
        """Run the scenario to its end."""
        with self.patch_library_clock():
            self.loop.run_until_complete(scenario)

    def close(self) -> None:
        """Stop everything, also after an error."""
        self.clear()
        tasks = asyncio.all_tasks(self.loop)
        for task in tasks:
            task.cancel()
        if tasks:
            self.loop.run_until_complete(asyncio.wait(tasks))
        for host in self.hosts.values():
            host.agent.crash()
            host.database.close()
        self.loop.close()
        shutil.rmtree(self._directory, ignore_errors=True)

    def advance_ms(self, limit_ms: int) -> None:
        """Run the next callback that is due within `limit_ms`. Without one, advance the clock by `limit_ms`."""
        until = self.now + limit_ms
        if not self.run_next(until):
            self.now = until


class ClusterLoop(VirtualTimeLoop):
    """An event loop in the virtual time of the cluster: time advances while no task can run."""

    def __init__(self, cluster: WriteCluster) -> None:
        self._cluster = cluster
        super().__init__()

    def _advance(self, seconds: float) -> None:
        self._cluster.advance_ms(math.ceil(seconds * 1000 - 1e-6))

    def time(self) -> float:
        return self._cluster.now / 1000
