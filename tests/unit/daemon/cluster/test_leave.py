"""Leaving a cluster: the transfer of leadership, and several nodes that leave at the same time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core import settings
from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import SystemClock
from girginosvm.core.errors import NotFound, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.daemon.cluster.identity import NodeIdentity
from girginosvm.daemon.cluster.leave import LeaveHandler
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.requests import LeaveCluster
from girginosvm.raft.status import Status

ADMIN = Actor("user", "u", "admin@local", Role.ADMIN)
ROWS = tuple(MemberRow(name, name, f"{name}:1995", f"{name}:1996", "member", witness=False) for name in ("n1", "n2"))
BOTH = ("n1", "n2")


def status(role: str, term: int, voters: tuple[str, ...] = BOTH, connected: tuple[str, ...] = ("n2",)) -> Status:
    return Status("n1", term, 0, 0, 0, 0, 0, "", role=role, voters=voters, members=BOTH, connected=connected)


class LeavingNode:
    """Node n1 of n1 and n2.

    ``statuses``: the answers of its Raft process, one for each request; the last one is repeated. ``on_proposal`` is
    called when the node proposes its removal; if it returns an event, the proposal waits for it.
    """

    def __init__(self, home: Path, statuses: list[Status], on_proposal: Callable[[], object] = lambda: None) -> None:
        self.statuses = statuses
        self.on_proposal = on_proposal
        self.transfers, self.proposals, self.restarts = 0, 0, 0
        self.reported_removed = False  # by other members
        self.was_removed = False  # according to its own database
        config = settings.load(str(home), {})
        config.path().mkdir(parents=True)
        self.staged_state = config.path("join", "ready")
        client: Any = self
        self.handler = LeaveHandler(
            config=config,
            identity=NodeIdentity("n1", "cluster", 0),
            client=client,
            query_database=self.query_database,
            propose=self.propose,
            clock=SystemClock(),
            log=Logger(),
            is_removed=lambda: self.reported_removed,
            restart=self.restart,
        )

    async def status(self) -> Status:
        return self.statuses.pop(0) if len(self.statuses) > 1 else self.statuses[0]

    async def transfer_leadership(self, member: str) -> None:
        assert member == "n2"
        self.transfers += 1

    async def query_database(self, fetch: Any) -> Any:
        return ROWS, self.was_removed, b""

    async def propose(self, command: Any, actor: Actor) -> None:
        assert command == RemoveMember(member="n1")
        self.proposals += 1
        result = self.on_proposal()
        if isinstance(result, asyncio.Event):
            await result.wait()

    def restart(self) -> None:
        self.restarts += 1

    def leave(self) -> Any:
        return self.handler.leave(LeaveCluster(confirm=True), ADMIN)


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    sleep = asyncio.sleep
    monkeypatch.setattr(asyncio, "sleep", lambda _: sleep(0))


def test_leader_transfers_leadership_before_it_leaves(tmp_path: Path) -> None:
    node = LeavingNode(
        tmp_path,
        [
            status("leader", 3),
            status("leader", 3),
            status("leader", 3),
            status("follower", 4),
            status("follower", 4, ("n2",)),
        ],
    )
    asyncio.run(node.leave())
    assert (node.transfers, node.proposals, node.staged_state.exists()) == (2, 1, True)


def test_two_leaving_nodes_do_not_pass_leadership_back_and_forth(tmp_path: Path) -> None:
    node = LeavingNode(
        tmp_path, [status("leader", 3), status("leader", 3), status("leader", 5), status("follower", 6, ("n2",))]
    )
    asyncio.run(node.leave())
    assert (node.transfers, node.proposals) == (1, 1)


def test_leader_stays_when_no_member_takes_over(tmp_path: Path) -> None:
    node = LeavingNode(tmp_path, [status("leader", 3)])
    with pytest.raises(Unavailable) as refused:
        asyncio.run(node.leave())
    assert (refused.value.code, node.proposals, node.staged_state.exists()) == ("leads-still", 0, False)


def test_leave_succeeds_when_node_was_removed_meanwhile(tmp_path: Path) -> None:
    def raise_not_found() -> None:
        raise NotFound("member-missing", "there is no member n1")

    node = LeavingNode(tmp_path, [status("follower", 3), status("follower", 3, ("n2",))], raise_not_found)
    asyncio.run(node.leave())
    assert (node.proposals, node.staged_state.exists()) == (1, True)


@pytest.mark.parametrize("answer", [asyncio.Event, lambda: None])
def test_leave_succeeds_when_only_other_members_report_the_removal(
    tmp_path: Path, answer: Callable[[], object]
) -> None:
    """The node was suspended while it was removed. Its connections are closed, so the result of the proposal never
    arrives, and its own status shows its vote for ever."""

    def report_removal() -> object:
        node.reported_removed = True
        return answer()

    node = LeavingNode(tmp_path, [status("follower", 3)], report_removal)
    asyncio.run(node.leave())
    assert (node.proposals, node.staged_state.exists()) == (1, True)


def test_second_request_to_leave_is_refused(tmp_path: Path) -> None:
    node = LeavingNode(tmp_path, [status("follower", 3), status("follower", 3), status("follower", 3, ("n2",))])

    async def leave_three_times() -> list[Any]:
        simultaneous = await asyncio.gather(node.leave(), node.leave(), return_exceptions=True)
        return [*simultaneous, *await asyncio.gather(node.leave(), return_exceptions=True)]

    result, *refused = asyncio.run(leave_three_times())
    assert result.value.cluster == "cluster"
    assert [error.code for error in refused] == ["leaving", "leaving"]
    assert node.proposals == 1


@pytest.mark.parametrize(
    ("voters", "connected", "unreachable"),
    [(BOTH, (), "n2"), (("n1", "n2", "n3"), ("n2",), "n3"), (("n1", "n2", "n3"), (), "n2, n3")],
)
@pytest.mark.parametrize(("was_removed", "code"), [(False, "vote-needed"), (True, "votes-still")])
def test_leave_is_refused_while_others_need_the_vote(
    tmp_path: Path,
    voters: tuple[str, ...],
    connected: tuple[str, ...],
    unreachable: str,
    was_removed: bool,
    code: str,
) -> None:
    node = LeavingNode(tmp_path, [status("leader", 3, voters, connected)])
    node.was_removed = was_removed
    with pytest.raises(Unavailable) as refused:
        asyncio.run(node.leave())
    assert (refused.value.code, node.proposals, node.transfers) == (code, 0, 0)
    assert refused.value.detail.endswith(f"the cluster has no quorum while {unreachable} is unreachable")


def test_observer_leaves_without_waiting_for_others(tmp_path: Path) -> None:
    node = LeavingNode(tmp_path, [status("observer", 3, ("n2", "n3"), ())])
    asyncio.run(node.leave())
    assert node.staged_state.exists()


@pytest.mark.parametrize("pending", ["nominated", "latest_voters"])
def test_observer_that_is_about_to_vote_stays_until_the_leader_has_decided(tmp_path: Path, pending: str) -> None:
    """If it left, its promotion would leave the other node as one of two voters, without a quorum for good."""
    settled = status("observer", 3, ("n2",))
    node = LeavingNode(tmp_path, [replace(settled, **{pending: ("n1",)})])
    with pytest.raises(Unavailable) as refused:
        asyncio.run(node.leave())
    assert (refused.value.code, node.staged_state.exists()) == ("votes-still", False)
    node.statuses = [settled]
    asyncio.run(node.leave())
    assert node.staged_state.exists()


def test_voter_with_a_leader_stays_although_other_members_report_its_removal(tmp_path: Path) -> None:
    """They report it as soon as its row is deleted, and its vote is taken away after that."""
    node = LeavingNode(tmp_path, [replace(status("follower", 3), leader="n2")])
    node.reported_removed = True
    with pytest.raises(Unavailable) as refused:
        asyncio.run(node.leave())
    assert (refused.value.code, node.staged_state.exists()) == ("votes-still", False)


def test_leave_can_be_retried_after_a_failure(tmp_path: Path) -> None:
    node = LeavingNode(tmp_path, [status("follower", 3)])
    for _ in range(2):
        with pytest.raises(Unavailable) as refused:
            asyncio.run(node.leave())
        assert refused.value.code == "votes-still"
