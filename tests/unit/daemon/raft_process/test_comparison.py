"""A Raft process computes the digests of exactly the entry that starts a comparison, while it applies later ones."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator

import apsw
import msgspec
import pytest

from girginosvm.core.action import Command
from girginosvm.core.errors import Unavailable
from girginosvm.core.logger import Logger
from girginosvm.daemon.raft_process.comparison import DatabaseComparer
from girginosvm.features.administration.cluster.comparison_commands import ReportDigests, StartComparison
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.raft.status import Status
from girginosvm.state.fingerprint import WORDING_COLUMNS, HeldState
from girginosvm.state.schema import BOOTSTRAP
from girginosvm.state.sqlite import open_writer
from tests.support.feature_engine import FACTS, Engine
from tests.support.member_records import FIRST
from tests.support.memory_state_machine import FakeClock
from tests.support.replica_records import create_members


class Member:
    """The leader of an engine's cluster."""

    def __init__(self, engine: Engine) -> None:
        self.engine, self.clock = engine, FakeClock()
        self.status = Status(FIRST, 1, 0, 0, 1, 0, "", 0)
        self.proposed: list[Command] = []
        self.has_quorum = True
        log = Logger(level="error")
        self.comparer = DatabaseComparer(
            engine.machine, engine.path, FIRST, self.clock, log, status=lambda: self.status, propose=self._propose
        )

    async def _propose(self, command: Command) -> None:
        if not self.has_quorum:
            raise Unavailable("no-leader", "not now")
        self.proposed.append(command)
        self.engine.run(command, node=FIRST)

    async def check(self, *, after_ms: int = 0) -> list[Command]:
        """Wait for the digests, check once, and return the proposed commands."""
        self.comparer._thread.submit(int).result()
        self.clock.mono += after_ms
        self.proposed = []
        await self.comparer.check()
        return self.proposed


@pytest.fixture
def member() -> Iterator[Member]:
    with contextlib.closing(Engine()) as engine:
        create_members(engine)
        member = Member(engine)
        yield member
        member.comparer.close()


async def test_later_entries_neither_wait_nor_count(member: Member) -> None:
    engine, may_compute = member.engine, threading.Event()
    member.comparer._thread.submit(may_compute.wait, 30)
    index = engine.run(StartComparison())["index"]
    expected = HeldState(engine.path).digests()
    engine.run(ReportNode(node="late", name="late", facts=FACTS), node="late")
    await member.comparer.check()
    assert member.proposed == []
    may_compute.set()
    assert await member.check() == [ReportDigests(member=FIRST, index=index, tables=expected)]
    assert await member.check() == []
    assert HeldState(engine.path).digests()["node"] != expected["node"]
    assert engine.machine.checkpoint() == engine.machine.applied_index()  # no transaction is left open


async def test_only_the_newest_comparison_is_reported_once_there_is_a_quorum(member: Member) -> None:
    indexes = [member.engine.run(StartComparison())["index"] for _ in range(3)]
    member.has_quorum = False
    with pytest.raises(Unavailable):
        await member.check()
    member.has_quorum = True
    assert [report.index for report in await member.check()] == indexes[-1:]


async def test_only_the_leader_starts_a_comparison_and_not_at_its_start(member: Member) -> None:
    assert await member.check(after_ms=60_000) == []
    member.status = msgspec.structs.replace(member.status, role="follower")
    assert await member.check(after_ms=300_000) == []
    member.status = msgspec.structs.replace(member.status, role="leader")
    assert await member.check(after_ms=300_000) == [StartComparison()]
    assert [type(command) for command in await member.check(after_ms=300_000)] == [ReportDigests]


async def test_unreadable_database_stops_no_entry_and_is_not_reported(member: Member) -> None:
    member.comparer._database = member.engine.path.with_name("missing.db")
    assert member.engine.run(StartComparison())["index"] == member.engine.machine.applied_index()
    assert await member.check() == []


def test_wording_of_refusals_is_no_difference(member: Member) -> None:
    engine = member.engine
    assert all(set(names) < set(engine.reader.column_names(table)) for table, names in WORDING_COLUMNS.items())
    before = HeldState(engine.path).digests()
    with contextlib.closing(open_writer(engine.path)) as db:
        db.execute("UPDATE request SET outcome = x'00'; UPDATE event SET text = 'other', chain = x'00'")
        db.execute("UPDATE machine_state SET event_chain = x'00'")
        assert HeldState(engine.path).digests() == before
        db.execute("UPDATE event SET actor_name = 'eve'; DELETE FROM node")
    after = HeldState(engine.path).digests()
    assert {"event", "node"} <= {table for table in before if after.get(table) != before[table]}


def test_digests_are_those_of_feature_level_4(tmp_path) -> None:
    """Members with different releases compare them, so they must never change at this level."""
    with contextlib.closing(open_writer(tmp_path / "state.db")) as db:
        db.execute(BOOTSTRAP + "INSERT INTO machine_state VALUES (1, 100001, 2, 3, 'ü', 4, x'05');")
        for index in (1, 2):
            db.execute(f"INSERT INTO event VALUES ({index}, 0, '{index}', 0, {', '.join(['?'] * 10)}, x'')", ["a"] * 10)
        db.execute("INSERT INTO request VALUES ('r', 'a', NULL, x'00ff', x'', -1)")
        assert HeldState(tmp_path / "state.db").digests() == {
            "event": "f6ba0e9a3c91bdcf",
            "machine_state": "11b224566a807ef7",
            "request": "a4e1e58cf6f282df",
        }
    hidden = sorted(f"{table}.{name}" for table, names in WORDING_COLUMNS.items() for name in names)
    assert " ".join(hidden) == (
        "batch_result.problem batch_result.refusal event.chain event.fields event.text event_anchor.chain "
        "machine_state.event_chain operation.problem operation.problem_message reprotection_hold.reason request.outcome"
    )


def test_cancellation_ends_a_long_computation(tmp_path) -> None:
    with contextlib.closing(open_writer(tmp_path / "state.db")) as db:
        db.execute(BOOTSTRAP + "INSERT INTO machine_state VALUES (1, 1, 1, 1, '', 4, x'');")
        numbers = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 20000) SELECT n FROM c"
        db.execute(f"CREATE TABLE number AS {numbers}")
        state = HeldState(tmp_path / "state.db")
        state.cancel()
        with pytest.raises(apsw.InterruptError):
            state.digests()
