"""A Raft cluster of real processes on the loopback, connected over mutual TLS. Each has a client on its Unix socket."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, cast

from girginosvm.core.errors import NoQuorum, Problem, Unavailable
from girginosvm.core.log_entries import ConfChange as MemberChange
from girginosvm.core.logger import Logger
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.status import Status
from girginosvm.raft.subscriptions import TablesChanged
from tests.support.certificates import Authority
from tests.support.ports import free_port

REPOSITORY = Path(__file__).parents[2]


class RaftProcesses:
    """Starts and kills the member processes; ``clients`` are connected to them as their agents would be."""

    module = "tests.support.raft_member"

    def __init__(self, authority: Authority, folder: Path, count: int = 3, *, joiners: int = 0) -> None:
        self.folder = authority.ca.parent
        self.fuse = self.folder / "fuse"  # names the failpoint that kills a process: ``n1/journal.flush:before``
        self.voters = [f"n{number}" for number in range(1, count + 1)]
        self.joiners = [f"n{number}" for number in range(count + 1, count + joiners + 1)]
        self.names = [*self.voters, *self.joiners]
        self._ports = {name: free_port() for name in self.names}
        for name in self.names:
            authority.credentials(name)
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.clients = {
            name: RaftClient(
                self.folder / f"{name}.sock", release="test", on_change=self._changed, logger=Logger(level="error")
            )
            for name in self.names
        }

    def port(self, name: str) -> int:
        """Return the port on which a member listens for the other members."""
        return self._ports[name]

    def _changed(self, change: TablesChanged | None) -> None:
        """Ignore changes of tables."""

    def start(self, name: str) -> None:
        self.processes[name] = subprocess.Popen(
            [
                sys.executable,
                "-m",
                self.module,
                str(self.folder),
                name,
                json.dumps(self._ports),
                json.dumps(self.voters),
            ],
            env={**os.environ, "PYTHONPATH": str(REPOSITORY), "GIRGINOSVM_POINTS_FUSE": str(self.fuse)},
        )

    def kill(self, name: str) -> None:
        """Kill the process with SIGKILL and wait until it has ended."""
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    async def status(self, name: str) -> Status | None:
        try:
            return await self.clients[name].status()
        except Problem:
            return None

    async def leader(self) -> str:
        """Return the leader of the newest term; TimeoutError when there is none within 30 s."""
        async with asyncio.timeout(30):
            while True:
                statuses = [status for name in self.processes if (status := await self.status(name)) is not None]
                leaders = [status for status in statuses if status.role == "leader"]
                if leaders:
                    return max(leaders, key=lambda status: status.term).member
                await asyncio.sleep(0.005)

    async def wait_until_rejoined(self, name: str) -> Status:
        """Wait until a started member knows the leader and is connected to all others; TimeoutError after 30 s."""
        async with asyncio.timeout(30):
            while True:
                status = await self.status(name)
                if status is not None and status.leader and len(status.connected) == len(self.processes) - 1:
                    return status
                await asyncio.sleep(0.01)

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[RaftProcesses]:
        """Run all voters until the block ends. It begins when there is a leader."""
        tasks = [asyncio.create_task(client.run()) for client in self.clients.values()]
        try:
            for name in self.voters:
                self.start(name)
            await self.leader()
            yield self
        finally:
            for task in tasks:
                task.cancel()
            for name in list(self.processes):
                self.kill(name)

    async def change_members(self, kind: str, name: str) -> None:
        """Propose a change of members to the leader until it succeeds; TimeoutError after 30 s."""
        async with asyncio.timeout(30):
            while True:
                with contextlib.suppress(Problem):
                    address = f"127.0.0.1:{self._ports[name]}"
                    await self.clients[await self.leader()].propose_conf_change(
                        MemberChange(cast(Any, kind), name, address)
                    )
                    return
                await asyncio.sleep(0.02)

    async def propose(self, name: str, command: bytes) -> bytes:
        """Propose a command through a member. Retry only errors that guarantee no effect; TimeoutError after 30 s."""
        async with asyncio.timeout(30):
            while True:
                try:
                    return await self.clients[name].propose(command)
                except Unavailable, NoQuorum:
                    await asyncio.sleep(0.02)

    async def wait_until_applied(self, name: str, index: int) -> Status:
        """Wait until a member has applied the entry at ``index``; TimeoutError after 40 s."""
        async with asyncio.timeout(40):
            while True:
                status = await self.status(name)
                if status is not None and status.applied_index >= index:
                    return status
                await asyncio.sleep(0.01)

    async def execution_counts(self) -> dict[str, int]:
        """Return how often each command was executed, from the first member that answers."""
        deadline_s = time.monotonic() + 10
        while True:
            for name in self.processes:
                with contextlib.suppress(Problem):
                    return dict(json.loads(await self.clients[name].propose(b"tally")))
            if time.monotonic() > deadline_s:
                raise TimeoutError("no member answers")
            await asyncio.sleep(0.02)
