"""A cluster of three processes, with mutual TLS and real disks."""

from __future__ import annotations

import asyncio
import itertools
from pathlib import Path

import pytest

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem, Unavailable
from tests.support.certificates import Authority
from tests.support.raft_processes import RaftProcesses


class KilledLeader(RaftProcesses):
    """Kills the leader's process."""

    def strike(self, leader: str) -> None:
        self.kill(leader)


class PowerLoss(RaftProcesses):
    """Cuts the power of all three hosts, so they lose what was not flushed. Two start again at once."""

    module = "tests.support.power_loss_member"

    def strike(self, leader: str) -> None:
        for name in list(self.processes):
            self.kill(name)
        for name in self.names:
            if name != leader:
                self.start(name)


@pytest.fixture
def trio(tmp_path: Path) -> RaftProcesses:
    return RaftProcesses(Authority(tmp_path), tmp_path)


class Caller:
    """Proposes commands one after the other to the running members, each once, and records the outcomes."""

    def __init__(self, trio: RaftProcesses, number: int) -> None:
        self.trio = trio
        self.number = number
        self.applied: list[str] = []
        self.refused: list[str] = []
        self.unknown: list[str] = []

    async def run(self) -> None:
        for count in itertools.count():
            names = sorted(self.trio.processes)
            client = self.trio.clients[names[count % len(names)]]
            command = f"{self.number}.{count}"
            try:
                result = await client.propose(command.encode())
                assert result == b"did " + command.encode()
                self.applied.append(command)
            except OutcomeUnknown:
                self.unknown.append(command)
            except Unavailable, NoQuorum:
                self.refused.append(command)
                await asyncio.sleep(0.01)


# The quick run has one case, because only real processes show that an acknowledged write was flushed.
@pytest.mark.parametrize("kills", [5, pytest.param(50, marks=pytest.mark.soak)])
@pytest.mark.parametrize("kind", [pytest.param(KilledLeader, marks=pytest.mark.soak), PowerLoss])
async def test_failover_applies_acknowledged_writes_exactly_once(
    tmp_path: Path, kind: type[KilledLeader | PowerLoss], kills: int
) -> None:
    trio = kind(Authority(tmp_path), tmp_path)
    async with trio.running():
        callers = [Caller(trio, number) for number in range(8)]
        tasks = [asyncio.create_task(caller.run()) for caller in callers]
        for _ in range(kills):
            before = sum(len(caller.applied) for caller in callers)
            leader = await trio.leader()
            trio.strike(leader)
            async with asyncio.timeout(20):
                while sum(len(caller.applied) for caller in callers) < before + 50:  # noqa: ASYNC110 - a bounded look
                    await asyncio.sleep(0.01)
            trio.start(leader)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        counts = await trio.execution_counts()
    applied = [command for caller in callers for command in caller.applied]
    assert len(applied) > 50 * kills
    assert {counts.get(command, 0) for command in applied} == {1}
    assert {counts.get(command, 0) for caller in callers for command in caller.refused} <= {0}
    assert {counts.get(command, 0) for caller in callers for command in caller.unknown} <= {0, 1}


@pytest.mark.soak
async def test_writes_fail_without_a_majority(trio: RaftProcesses) -> None:
    async with trio.running():
        survivor = await trio.leader()
        for name in trio.names:
            if name != survivor:
                trio.kill(name)
        with pytest.raises(Problem) as caught:
            await trio.clients[survivor].propose(b"alone")
        assert isinstance(caught.value, NoQuorum | OutcomeUnknown)
        status = await trio.status(survivor)
        assert status is not None
        assert (status.role, status.connected) == ("follower", ())
        for name in trio.names:
            if name != survivor:
                trio.start(name)
        counts = await trio.execution_counts()
        assert counts.get("alone", 0) <= 1


@pytest.mark.soak
async def test_every_member_accepts_writes(trio: RaftProcesses) -> None:
    async with trio.running():
        for name in trio.names:
            await trio.wait_until_rejoined(name)
        for name in trio.names:
            assert await trio.clients[name].propose(b"from " + name.encode()) == b"did from " + name.encode()
        assert await trio.execution_counts() == {"from n1": 1, "from n2": 1, "from n3": 1, "tally": 1}
        leader = await trio.leader()
        statuses = [await trio.status(name) for name in trio.names]
        assert {status.member for status in statuses if status and status.role == "leader"} <= {leader}
        assert sorted(status.role for status in statuses if status and status.member != leader) == [
            "follower",
            "follower",
        ]
        assert {status.voters for status in statuses if status} == {("n1", "n2", "n3")}
