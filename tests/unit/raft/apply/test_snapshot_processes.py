"""Snapshots between real processes, which are killed at every failpoint of the transfer."""

from __future__ import annotations

import asyncio
import json
import shutil
import signal
from pathlib import Path

import pytest

from girginosvm.core.errors import OutcomeUnknown, Problem
from tests.support import snapshot_failpoints
from tests.support.certificates import Authority
from tests.support.raft_processes import RaftProcesses

pytestmark = pytest.mark.soak


@pytest.fixture
def trio(tmp_path: Path) -> RaftProcesses:
    return RaftProcesses(Authority(tmp_path), tmp_path, joiners=1)


async def compact_logs(trio: RaftProcesses) -> int:
    """Write until all voters have compacted their log. Returns the highest applied index."""
    for number in range(140):
        await trio.propose("n1", b"%d" % number)
    async with asyncio.timeout(30):
        while True:
            statuses = [await trio.status(name) for name in trio.voters]
            if all(status is not None and status.first_index > 60 for status in statuses):
                return max(status.applied_index for status in statuses if status is not None)
            await asyncio.sleep(0.01)


async def test_member_joins_after_compaction_and_becomes_a_voter(trio: RaftProcesses) -> None:
    async with trio.running():
        index = await compact_logs(trio)
        await trio.change_members("add", "n4")
        trio.start("n4")
        status = await trio.wait_until_applied("n4", index)
        assert status.first_index > 60
        await trio.change_members("nominate", "n4")
        await trio.change_members("promote", "n4")
        assert await trio.propose("n4", b"from the fourth") == b"did from the fourth"
        tally = await trio.execution_counts()
        assert {tally[str(number)] for number in range(140)} == {1}
        trio.kill(await trio.leader())
        await trio.leader()
        assert (await trio.execution_counts())["from the fourth"] == 1


async def start_and_kill_at(trio: RaftProcesses, name: str, step: str) -> None:
    """Start a process and let it be killed at a failpoint."""
    trio.fuse.write_text(f"{name}/{step}")
    trio.start(name)
    process = trio.processes.pop(name)
    assert await asyncio.to_thread(process.wait, 60) == -signal.SIGKILL, step


async def change_leader(trio: RaftProcesses) -> str:
    """Replace the leader. Returns the new one, which has created no snapshot yet."""
    old = await trio.leader()
    trio.kill(old)
    leader = await trio.leader()
    trio.start(old)
    return leader


async def kill_leader_at(trio: RaftProcesses, step: str, index: int) -> str:
    """Kill the leader while it creates a snapshot for n4. Returns its name, "" if n4 has got a snapshot before."""
    leader = await change_leader(trio)
    trio.fuse.write_text(f"{leader}/{step}")
    trio.start("n4")
    async with asyncio.timeout(60):
        while trio.processes[leader].poll() is None:
            status = await trio.status("n4")
            if status is not None and status.applied_index >= index:
                return ""
            await asyncio.sleep(0.02)
    assert trio.processes.pop(leader).returncode == -signal.SIGKILL
    return leader


async def finish_snapshot(trio: RaftProcesses, index: int, step: str) -> set[str]:
    """Restart n4 and let it catch up and propose. Returns what is left of the received snapshot, and removes n4."""
    trio.start("n4")
    await trio.wait_until_applied("n4", index)
    for name in ("n4", "n1"):
        command = f"{step} {name}"[-20:].encode()
        assert await trio.propose(name, command) == b"did " + command[:16]
    await trio.wait_until_applied("n4", index + 2)
    left = received_files(trio, "n4")
    trio.kill("n4")
    shutil.rmtree(trio.folder / "n4")  # it has never voted, so it may start again under the same name
    return left


def received_files(trio: RaftProcesses, name: str) -> set[str]:
    return {file.name for file in (trio.folder / name / "snapshots").iterdir() if file.name.startswith("in")}


async def test_snapshot_is_finished_after_a_kill_at_any_failpoint(trio: RaftProcesses) -> None:
    async with trio.running():
        await compact_logs(trio)
        await trio.change_members("add", "n4")
        for step in snapshot_failpoints.CREATING:
            index = (await trio.wait_until_applied("n1", 0)).applied_index
            while (leader := await kill_leader_at(trio, step, index)) == "":
                trio.kill("n4")  # another leader has sent it a snapshot
                shutil.rmtree(trio.folder / "n4")
            trio.start(leader)
            await trio.wait_until_applied(leader, index)
            trio.kill("n4")
            assert await finish_snapshot(trio, index, step) == set(), step
        for step in snapshot_failpoints.INSTALLING:
            index = (await trio.wait_until_applied("n1", 0)).applied_index
            await start_and_kill_at(trio, "n4", step)
            assert await finish_snapshot(trio, index, step) == set(), step
        for step in snapshot_failpoints.RESTARTING:
            index = (await trio.wait_until_applied("n1", 0)).applied_index
            await start_and_kill_at(trio, "n4", "machine.install:after")
            await start_and_kill_at(trio, "n4", step)
            assert await finish_snapshot(trio, index, step) == set(), step


def lose_database(trio: RaftProcesses, name: str) -> None:
    """Kill a member and delete its database. Its journal does not contain the first entries."""
    trio.kill(name)
    (trio.folder / name / "tally.json").unlink()
    assert min(int(file.name.partition("-")[0]) for file in (trio.folder / name / "journal").iterdir()) > 1


async def is_recovered(trio: RaftProcesses, name: str, index: int) -> bool:
    """Wait until the member has the same state as the others and can propose. True if it reports no problem."""
    status = await trio.wait_until_applied(name, index)
    try:
        assert await trio.propose(name, b"here again") == b"did here again"
    except OutcomeUnknown:  # installing a snapshot closes the connection to clients once
        assert await trio.propose(name, b"here again") == b"did here again"
    own, other = [
        json.loads(await trio.propose(member, b"tally")) for member in (name, next(iter(set(trio.processes) - {name})))
    ]
    assert {str(number) for number in range(140)} <= set(own)
    assert {key: own[key] for key in own if key != "tally"} == {key: other[key] for key in own if key != "tally"}
    assert received_files(trio, name) == set()
    return (status.snapshot_wait_reason, status.halt_reason) == ("", "")


@pytest.mark.parametrize("was_leader", [False, True], ids=["a-follower", "the-leader"])
async def test_member_with_lost_database_fetches_a_snapshot(trio: RaftProcesses, was_leader: bool) -> None:
    async with trio.running():
        index = await compact_logs(trio)
        leader = await trio.leader()
        name = leader if was_leader else next(voter for voter in trio.voters if voter != leader)
        lose_database(trio, name)
        trio.start(name)
        assert await is_recovered(trio, name, index)


async def test_only_electable_member_with_lost_database_recovers(
    trio: RaftProcesses,
) -> None:
    """Of two members, the one with the longer log has lost its database. Only the other one can send a snapshot."""
    async with trio.running():
        index = await compact_logs(trio)
        leader = await trio.leader()
        other, third = (voter for voter in trio.voters if voter != leader)
        trio.kill(third)
        await trio.propose(leader, b"both have it")
        trio.processes[other].send_signal(signal.SIGSTOP)
        before = await trio.status(leader)
        with pytest.raises(Problem):
            await trio.clients[leader].propose(b"one has it", deadline_s=2.0)
        after = await trio.status(leader)
        assert before is not None
        assert after is not None
        assert after.last_index > before.last_index
        lose_database(trio, leader)
        trio.processes[other].send_signal(signal.SIGCONT)
        trio.start(leader)
        assert await is_recovered(trio, leader, index)
        assert "one has it" in json.loads(await trio.propose(other, b"tally"))


async def test_lost_database_is_restored_after_a_kill_at_any_failpoint(trio: RaftProcesses) -> None:
    async with trio.running():
        index = await compact_logs(trio)
        for step in snapshot_failpoints.INSTALLING:
            leader = await trio.leader()
            name = next(voter for voter in trio.voters if voter != leader)
            lose_database(trio, name)
            await start_and_kill_at(trio, name, step)
            trio.start(name)
            assert await is_recovered(trio, name, index)
