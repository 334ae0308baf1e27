"""A node that waits for the cluster state: what it answers, and how its join can be undone."""

from __future__ import annotations

import asyncio
import http.client
import json
import socket
import threading
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core import settings
from girginosvm.core.errors import Problem, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.agent.initial_sync import InitialSync
from girginosvm.daemon.cluster import state_swap
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.node_import import ImportPlan
from girginosvm.features.cluster.membership.requests import LeaveCluster
from girginosvm.raft.status import Status
from tests.support.memory_state_machine import FakeClock

PREVIOUS_FILES = {
    "pki/ca.key": b"own",
    "db/state.db": b"rows",
    "raft/journal/1.journal": b"entries",
    "raft/member.json": b"{}",
}


class FakeRaftClient:
    """Returns a status, or raises a problem."""

    def __init__(self, answer: Status | Problem) -> None:
        self.answer = answer

    async def status(self) -> Status:
        if isinstance(self.answer, Problem):
            raise self.answer
        return self.answer


STATUS = Status("m2", 0, 0, 0, 0, 0, 0, "", role="observer", members=("m1", "m2", "m3"), connected=("m3",))


@pytest.fixture
def config(tmp_path: Path) -> Settings:
    """The files of a node that has joined a cluster, whose state has not arrived yet."""
    config = settings.load(str(tmp_path), {})
    for name, data in PREVIOUS_FILES.items():
        path = config.path("archive", "own-1", name)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
    for part in ("pki", "db", "raft"):
        config.path(part).mkdir()
    config.path("raft", "member.json").write_bytes(msgspec.json.encode(NodeIdentity("m2", "theirs", 1)))
    config.path("raft", "bring").write_bytes(msgspec.msgpack.encode(ImportPlan((), (), (), (), "own-1")))
    return config


def send_request(
    config: Settings,
    method: str,
    path: str,
    body: Any = None,
    *,
    raft: Status | Problem = STATUS,
    waited_ms: int = 10_000,
) -> Any:
    """Send a request to a waiting node. Returns status and body of the response, and whether the agent restarts."""
    restarted: list[bool] = []
    clock = FakeClock()

    def send() -> tuple[int, Any]:
        connection = http.client.HTTPConnection("localhost")
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.connect(str(config.runtime_path("agent.sock")))
        connection.request(method, path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, json.loads(response.read())

    async def serve() -> tuple[int, Any]:
        client: Any = FakeRaftClient(raft)
        restart_requested = asyncio.Event()
        async with InitialSync(config, client, clock, Logger(), restart=restart_requested.set):
            clock.mono += waited_ms
            answer = await asyncio.to_thread(send)
            if answer[0] < 300:
                await restart_requested.wait()
                restarted.append(True)
            return answer

    return *asyncio.run(serve()), bool(restarted)


def test_every_request_gets_the_reason_for_the_wait(config: Settings) -> None:
    for method, path in (("GET", "/v1/membership"), ("POST", "/v1/vms"), ("GET", "/v1/membership/leave")):
        status, answer, _ = send_request(config, method, path)
        assert (status, answer["code"]) == (503, "state-awaited")
    assert "1 of 2 other nodes are reachable" in answer["detail"]
    assert "cluster leave --confirm" in answer["hint"]
    unreachable = send_request(
        config, "GET", "/v1/health", raft=Unavailable("raft-away", "the raft process does not answer")
    )
    assert unreachable[0] == 503
    assert unreachable[1]["code"] == "raft-away"


def test_leave_restores_the_state_before_the_join(config: Settings) -> None:
    status, answer, _ = send_request(config, "POST", "/v1/membership/leave", {})
    assert (status, answer["code"]) == (409, "confirm-missing")
    status, answer, restarted = send_request(config, "POST", "/v1/membership/leave", {"confirm": True})
    assert (status, answer["cluster"], restarted) == (202, "theirs", True)
    assert state_swap.complete_swap(config.path(), Logger())
    assert {name: config.path(name).read_bytes() for name in PREVIOUS_FILES} == PREVIOUS_FILES
    assert not config.path("raft", "bring").exists()
    archive = Path(answer["archive"])
    assert (archive / "raft" / "member.json").exists()
    assert not (archive / "raft" / "bring").exists()  # it has unencrypted secrets


def test_state_that_arrives_during_a_rollback_is_too_late(config: Settings, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise the node would be a member that is about to leave."""
    restarts: list[bool] = []
    continue_rollback = threading.Event()
    stage_rollback = state_swap.stage_rollback

    def slow_rollback(*arguments: Any, **options: Any) -> None:
        continue_rollback.wait(20)
        stage_rollback(*arguments, **options)

    monkeypatch.setattr(state_swap, "stage_rollback", slow_rollback)

    async def receive_state() -> None:
        client: Any = FakeRaftClient(STATUS)
        clock = FakeClock()
        initial_sync = InitialSync(config, client, clock, Logger(), restart=lambda: restarts.append(True))
        async with initial_sync:
            clock.mono += 10_000
            rollback = asyncio.create_task(initial_sync.roll_back_join(LeaveCluster(confirm=True)))
            await asyncio.sleep(0)
            with pytest.raises(Unavailable):
                await initial_sync.roll_back_join(LeaveCluster(confirm=True))
            asyncio.get_running_loop().call_soon(continue_rollback.set)
        assert restarts
        await rollback

    asyncio.run(receive_state())
    assert state_swap.complete_swap(config.path(), Logger())


def test_member_that_lost_its_database_cannot_roll_back(config: Settings) -> None:
    """Its state before the join is outdated, and its VMs belong to the cluster."""
    config.path("raft", "bring").unlink()
    status, answer, _ = send_request(config, "POST", "/v1/membership/leave", {"confirm": True})
    assert (status, answer["code"]) == (503, "state-awaited")
    assert "leave" not in answer["hint"]
    assert not config.path("join").exists()


@pytest.mark.parametrize(
    ("raft", "waited_ms"), [(STATUS, 9_999), (msgspec.structs.replace(STATUS, leader="m3"), 60_000)]
)
def test_leave_is_rejected_while_the_state_may_arrive(config: Settings, raft: Status, waited_ms: int) -> None:
    body = {"confirm": True}
    status, answer, _ = send_request(config, "POST", "/v1/membership/leave", body, raft=raft, waited_ms=waited_ms)
    assert (status, answer["code"]) == (503, "state-awaited")
    assert not config.path("join").exists()
    unreachable_leader = msgspec.structs.replace(STATUS, leader="m1")  # it was the leader, and is unreachable now
    assert send_request(config, "POST", "/v1/membership/leave", body, raft=unreachable_leader)[0] == 202


def test_unreadable_archive_changes_nothing(config: Settings) -> None:
    config.path("archive", "own-1", "db", "state.db").unlink()
    config.path("archive", "own-1", "db").rmdir()
    for _ in range(2):
        status, answer, _ = send_request(config, "POST", "/v1/membership/leave", {"confirm": True})
        assert (status, answer["code"]) == (502, "join-unfinished")
    assert not state_swap.complete_swap(config.path(), Logger())
