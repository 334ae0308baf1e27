"""Cluster members as processes, and the cluster that starts them.

A member is started as `python -m tests.benchmarks.member_processes FOLDER NAME PORTS VOTERS`; the last two arguments
are JSON. Each observer has its own process, or all of them share one (`observer_process`).
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path

from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.logger import Logger
from girginosvm.raft.apply.snapshot_files import SnapshotFiles
from girginosvm.raft.cluster_node import ClusterNode
from girginosvm.raft.conf_state import initial_conf_state
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.status import Status
from girginosvm.raft.transport.tls_files import Address, TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport
from tests.support.certificates import Authority
from tests.support.raft_member import CountingStateMachine, serve_until_stopped
from tests.support.raft_processes import REPOSITORY, RaftProcesses


def free_member_port(number: int) -> int:
    """Return a free port below the range of ephemeral ports. Otherwise an outgoing connection could take the port of an
    observer that does not listen yet."""
    for port in range(20_000 + number, 32_000, 300):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise OSError("no port is free")


class BenchmarkCluster(RaftProcesses):
    """A cluster with any number of voters and observers. Each member has its own process; with `in_one_process` the
    observers share one."""

    def __init__(
        self, authority: Authority, folder: Path, voters: int, observers: int = 0, *, in_one_process: bool = False
    ) -> None:
        super().__init__(authority, folder, voters)
        self.observers = [f"o{number}" for number in range(1, observers + 1)]
        self.in_one_process = in_one_process
        for number, name in enumerate(self.observers):
            self._ports[name] = free_member_port(number)
            authority.credentials(name)

    def start(self, name: str) -> None:
        self._start_process(
            name, "tests.benchmarks.member_processes", name, json.dumps(self._ports), json.dumps(self.voters)
        )

    def start_observers(self) -> None:
        """Start all observers."""
        if self.in_one_process and self.observers:
            ports, voters = json.dumps(self._ports), json.dumps(self.voters)
            self._start_process(
                "observers", "tests.benchmarks.observer_process", ports, voters, json.dumps(self.observers)
            )
        else:
            for name in self.observers:
                self.start(name)

    def _start_process(self, name: str, module: str, *arguments: str) -> None:
        self.processes[name] = subprocess.Popen(
            [sys.executable, "-m", module, str(self.folder), *arguments],
            env={**os.environ, "PYTHONPATH": str(REPOSITORY)},
        )

    async def status(self, name: str) -> Status | None:
        """Return the status of a voter; None for observers, which have no client."""
        return await super().status(name) if name in self.clients else None

    async def wait_until_complete(self) -> str:
        """Wait until the leader is connected to all other members, and return its name. TimeoutError after two
        minutes."""
        others = len(self.voters) + len(self.observers) - 1
        async with asyncio.timeout(120):
            while True:
                ended_processes = [name for name, process in self.processes.items() if process.poll() is not None]
                if ended_processes:
                    raise RuntimeError(f"{', '.join(ended_processes)} ended")
                leader = await self.leader()
                status = await self.status(leader)
                if status is not None and status.role == "leader" and len(status.connected) == others:
                    return leader
                await asyncio.sleep(0.2)

    async def observer_lag(self) -> int:
        """Return how many entries the slowest observer lacks."""
        status = await self.status(await self.leader())
        return max((status.lag.get(name, 0) for name in self.observers), default=0) if status is not None else 0

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[RaftProcesses]:
        async with super().running():
            self.start_observers()
            try:
                yield self
            finally:
                if "observers" in self.processes:  # stop it regularly, so that it removes its files in memory
                    process = self.processes.pop("observers")
                    process.terminate()
                    process.wait()


async def run_member(folder: Path, name: str, ports: dict[str, int], voters: list[str]) -> None:
    """Run a member until it is stopped."""
    log = Logger(level="error").bind(member=name)
    conf_state = initial_conf_state({peer: f"127.0.0.1:{port}" for peer, port in ports.items()}, frozenset(voters))
    (folder / name).mkdir(exist_ok=True)
    state_machine, snapshots = CountingStateMachine(folder / name / "tally.json"), folder / name / "snapshots"
    files = SnapshotFiles(DirectoryDisk(snapshots), snapshots, state_machine)
    cluster = ClusterNode(
        files.open_journal(DirectoryDisk(folder / name / "journal")),
        files,
        state_machine,
        SystemClock(),
        SystemRandomSource(),
        log,
        TlsTransport(name, Address("127.0.0.1", ports[name]), TlsFiles(folder / "ca.crt", folder / f"{name}.pem"), log),
        member=name,
        conf_state=conf_state,
    )
    await serve_until_stopped(cluster, folder / f"{name}.sock", name, log)


if __name__ == "__main__":
    asyncio.run(run_member(Path(sys.argv[1]), sys.argv[2], json.loads(sys.argv[3]), json.loads(sys.argv[4])))
