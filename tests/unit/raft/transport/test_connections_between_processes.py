"""Connections between real processes while voters change and members are killed."""

from __future__ import annotations

import asyncio
import contextlib
from pathlib import Path

import pytest

from girginosvm.raft.transport.dialer import needs_connection
from tests.support.certificates import Authority
from tests.support.raft_processes import RaftProcesses

pytestmark = pytest.mark.soak

OBSERVER_COUNT = 4


@pytest.fixture
def trio(tmp_path: Path) -> RaftProcesses:
    return RaftProcesses(Authority(tmp_path), tmp_path, joiners=OBSERVER_COUNT)


async def wait_for_connections(trio: RaftProcesses, *voters: str) -> None:
    """Wait until exactly the needed connections exist. AssertionError after 30 s."""
    running = sorted(trio.processes)
    needed = {
        name: tuple(peer for peer in running if peer != name and needs_connection(name, peer, frozenset(voters)))
        for name in running
    }
    connected: dict[str, tuple[str, ...] | None] = {}
    with contextlib.suppress(TimeoutError):  # compared below
        async with asyncio.timeout(30):
            while connected != needed:
                statuses = {name: await trio.status(name) for name in running}
                connected = {
                    name: status.connected if status is not None else None for name, status in statuses.items()
                }
                await asyncio.sleep(0.02)
    assert connected == needed


async def wait_for_not_monitored(trio: RaftProcesses, name: str, *expected: str) -> None:
    """Wait until a member leaves exactly these unmonitored. Its connections can change before it knows of a commit."""
    found = None
    with contextlib.suppress(TimeoutError):  # compared below
        async with asyncio.timeout(30):
            while found != expected:
                status = await trio.status(name)
                found = status.not_monitored if status is not None else None
                await asyncio.sleep(0.02)
    assert found == expected


async def test_connections_follow_membership_changes(trio: RaftProcesses) -> None:
    async with trio.running():
        for name in trio.joiners:
            await trio.change_members("add", name)
            trio.start(name)
        await wait_for_connections(trio, "n1", "n2", "n3")
        await wait_for_not_monitored(trio, "n4", "n5", "n6", "n7")
        await trio.change_members("nominate", "n5")
        await wait_for_connections(trio, "n1", "n2", "n3", "n5")  # it may be promoted before other members know
        await trio.change_members("promote", "n5")
        await wait_for_connections(trio, "n1", "n2", "n3", "n5")
        await wait_for_not_monitored(trio, "n5")
        index = (await trio.wait_until_applied("n5", 0)).commit_index
        for name in trio.joiners:
            await trio.wait_until_applied(name, index)
            assert await trio.propose(name, f"from {name}".encode()) == f"did from {name}".encode()
        leader = await trio.leader()
        demoted = next(name for name in trio.voters if name != leader)
        await trio.change_members("demote", demoted)
        await wait_for_connections(trio, *{*trio.voters, "n5"} - {demoted})
        await wait_for_not_monitored(trio, demoted, "n4", "n6", "n7")


async def test_new_voter_connects_to_a_restarted_observer(trio: RaftProcesses) -> None:
    """The observer does not know the new voter as such, so the new voter has to dial."""
    async with trio.running():
        for name in ("n4", "n5"):
            await trio.change_members("add", name)
            trio.start(name)
        await wait_for_connections(trio, "n1", "n2", "n3")
        trio.kill("n4")
        await trio.change_members("nominate", "n5")
        await trio.change_members("promote", "n5")
        trio.start("n4")
        await wait_for_connections(trio, "n1", "n2", "n3", "n5")
        trio.kill(await trio.leader())
        assert await trio.propose("n4", b"after") == b"did after"


async def test_restarted_voter_is_connected_to_all(trio: RaftProcesses) -> None:
    async with trio.running():
        for name in trio.joiners:
            await trio.change_members("add", name)
            trio.start(name)
        await wait_for_connections(trio, *trio.voters)
        for name in trio.voters:
            trio.kill(name)
            trio.start(name)
            await wait_for_connections(trio, *trio.voters)
            assert await trio.propose(name, b"back") == b"did back"
