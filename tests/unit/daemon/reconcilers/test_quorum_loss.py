"""A lost quorum becomes one event, and the isolation of a single node none."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.action import Command
from girginosvm.core.clock import LogClock
from girginosvm.daemon.reconcilers.quorum_loss import QuorumLossReporter
from girginosvm.features.shared.timestamps import readable_time
from girginosvm.raft.status import Status, TermChange
from tests.support.feature_engine import START_MS, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import create_members

LOST_MS = START_MS + 100_000
BACK_MS = LOST_MS + 60_000
DIRECTLY = TermChange(LOST_MS - 30_000, BACK_MS)


class Member:
    """A node with its reporter. It stands in for its clock, its Raft process and its work queue."""

    def __init__(self, engine: Engine, root: Path, node: str = FIRST, *, votes: bool = True) -> None:
        self.engine, self.node, self.voters = engine, node, (node,) if votes else ()
        self.now_ms, self.proposals = LOST_MS, 0
        self.change: TermChange | None = None
        self.context: Any = ReconcilerHarness(engine, root / node, node=node).context
        self.context.clock, self.context.propose = self, self._propose
        self.context.settings.path().mkdir(parents=True, exist_ok=True)
        self._work: list[Callable[[], Awaitable[None]]] = []
        self.restart()

    def restart(self) -> None:
        self.context.log_clock = LogClock(self)
        self.context.log_clock.record_timestamp(self.now_ms)
        self.reporter = QuorumLossReporter(self.context, self, lambda: asyncio.sleep(0))

    async def without_leader(self, at_ms: int, *, saw_beginning: bool = True) -> None:
        silent_ms = at_ms - LOST_MS if saw_beginning else None
        await self._round(at_ms, term=3, last_term=3, leader_silent_ms=silent_ms)

    async def with_leader(self, at_ms: int, change: TermChange | None = DIRECTLY) -> None:
        self.change = change
        await self._round(at_ms, term=4, last_term=4, leader="another", leader_silent_ms=0)

    async def _round(self, at_ms: int, term: int, **fields: Any) -> None:
        self.now_ms = at_ms
        self._status = Status(self.node, term, 1, 1, 1, 0, "", 0, role="follower", voters=self.voters, **fields)
        await self.reporter.reconcile(self)  # type: ignore[arg-type]
        while self._work:
            await self._work.pop()()

    def keep_running(self, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        self._work.append(work)

    def monotonic_ms(self) -> int:
        return self.now_ms

    wall_ms = monotonic_ms

    async def status(self) -> Status:
        return self._status

    async def change_after_term(self, term: int) -> TermChange | None:
        return self.change

    async def _propose(self, command: Command) -> object:
        self.proposals += 1
        self.engine.ahead_ms = self.now_ms - START_MS - len(self.engine.log) - 1
        return self.engine.run(command, node=self.node)


@pytest.fixture
def engine() -> Iterator[Engine]:
    with contextlib.closing(Engine()) as engine:
        yield engine


@pytest.fixture
def first(engine: Engine, tmp_path: Path) -> Member:
    create_members(engine)
    return Member(engine, tmp_path)


def events(engine: Engine) -> list[str]:
    return engine.event_texts("cluster.quorum-lost")


SEEN = f"the cluster had no quorum from {readable_time(LOST_MS)} to {readable_time(BACK_MS)}, as node first has seen"


async def test_loss_is_one_event_of_a_voter_that_saw_all_of_it(first: Member, tmp_path: Path) -> None:
    observer, latecomer = Member(first.engine, tmp_path, SECOND, votes=False), Member(first.engine, tmp_path, THIRD)
    members = (latecomer, observer, first)
    for member in members:
        await member.without_leader(LOST_MS + 30_000, saw_beginning=member is not latecomer)
    for at_ms in (BACK_MS + 1000, BACK_MS + 30_000):
        for member in members:
            await member.with_leader(at_ms)
    assert (events(first.engine), [member.proposals for member in members]) == ([SEEN], [0, 0, 1])
    assert not first.context.settings.path("leaderless.json").exists()


async def test_beginning_outlives_a_boot(first: Member) -> None:
    await first.without_leader(LOST_MS + 5000)
    first.restart()
    await first.without_leader(LOST_MS + 50_000, saw_beginning=False)
    first.restart()
    await first.with_leader(BACK_MS + 600_000)
    assert events(first.engine) == [SEEN]


async def test_node_that_was_off_at_the_beginning_says_so(first: Member) -> None:
    await first.without_leader(LOST_MS + 40_000, saw_beginning=False)
    for at_ms in (BACK_MS, BACK_MS + 20_000):
        await first.with_leader(at_ms)
    (text,) = events(first.engine)
    assert f"from {readable_time(LOST_MS + 40_000)} or earlier to {readable_time(BACK_MS)}" in text
    assert text.endswith(f"The last change before was at {readable_time(DIRECTLY.before_ms)}")


@pytest.mark.parametrize(
    "change",
    [None, TermChange(LOST_MS, LOST_MS + 1000), TermChange(LOST_MS + 5000, BACK_MS)],
    ids=["the leader stayed", "the others elected one at once", "the others made changes before their election"],
)
async def test_node_that_was_cut_off_alone_records_nothing(first: Member, change: TermChange | None) -> None:
    await first.without_leader(LOST_MS + 5000)
    await first.with_leader(BACK_MS, change)
    assert events(first.engine) == []
    assert not first.context.settings.path("leaderless.json").exists()


async def test_election_is_not_reported(first: Member) -> None:
    await first.without_leader(LOST_MS + 2000)
    assert not first.context.settings.path("leaderless.json").exists()
    await first.with_leader(LOST_MS + 4000, TermChange(LOST_MS, LOST_MS + 3000))
    assert first.proposals == 0


async def test_cluster_of_level_3_is_asked_once(tmp_path: Path) -> None:
    with contextlib.closing(Engine(level=3)) as engine:
        create_members(engine)
        first = Member(engine, tmp_path)
        await first.without_leader(LOST_MS + 5000)
        for at_ms in (BACK_MS, BACK_MS + 2000):
            await first.with_leader(at_ms)
        assert (events(engine), first.proposals) == ([], 1)
