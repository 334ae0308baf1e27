"""When a Raft process reports its release, migrates the tables and raises the feature level."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm import __version__
from girginosvm.core import codec, ids
from girginosvm.core.action import Command
from girginosvm.core.clock import SystemRandomSource
from girginosvm.core.codec import Envelope
from girginosvm.core.errors import Unavailable
from girginosvm.core.feature_levels import HIGHEST_SUPPORTED, encode_for_level
from girginosvm.core.log_entries import Entry
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Backfill, Feature, Registry, SchemaChange
from girginosvm.daemon.raft_process.upgrade import UpgradeManager
from girginosvm.features.cluster.node.commands import ReportNode, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.single_node import SingleNode
from girginosvm.raft.status import Status
from girginosvm.state import sqlite as dbs
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.feature_engine import ADMIN, FACTS
from tests.support.memory_state_machine import FakeClock
from tests.support.next_release import LEVEL as NEXT_LEVEL
from tests.support.next_release import REGISTRY as NEXT_REGISTRY
from tests.support.power_loss_disk import PowerLossDisk

# In a cluster without operations, the schema change of the operations ends its own backfill.
BACKFILLS = [step for step in REGISTRY.backfills if step != "operation.6"]
LOG = Logger(level="error")
HOUR_MS = 3_600_000


def registry_with_failing_migration() -> Registry:
    """The next release, with a migration that fails."""
    features = {feature.name: feature for feature in NEXT_REGISTRY.features}
    *before, last = features["node"].schema
    steps = (*before, SchemaChange(last.number, "CREATE TABLE node (n)", level=NEXT_LEVEL))
    features["node"] = msgspec.structs.replace(features["node"], schema=steps)
    return Registry(features.values(), level=NEXT_LEVEL)


class SingleNodeCluster:
    """The files of a single node, whose Raft process starts and stops."""

    def __init__(self, home: Path) -> None:
        self.path, self.disk, self.clock = home / "state.db", PowerLossDisk(), FakeClock()
        self.clock.wall = 1_800_000_000_000

    async def start_and_stop(self, registry: Registry) -> SqliteStateMachine:
        """Start and stop the Raft process. The database remains readable."""
        state_machine = SqliteStateMachine(self.path, registry, LOG, incarnation="test")
        journal = Journal(self.disk, segment_bytes=1 << 16)
        raft = SingleNode(journal, state_machine, self.clock, LOG, node="n1")
        await raft.start()
        upgrade = UpgradeManager(raft, state_machine, self.path, "n1", self.clock, SystemRandomSource(), LOG)
        await upgrade.run_before_start()
        upgrade.close()
        await raft.stop()
        state_machine.close()
        return state_machine

    def rows(self, sql: str) -> list[dbs.Row]:
        reader = dbs.open_reader(self.path)
        try:
            return dbs.fetch_all(reader, sql)
        finally:
            reader.close()


async def test_single_node_upgrades_at_start(tmp_path: Path) -> None:
    cluster = SingleNodeCluster(tmp_path)
    first = await cluster.start_and_stop(REGISTRY)
    assert (first.active_level, first.applied_index()) == (HIGHEST_SUPPORTED, 3)  # migration, release report, level
    assert (await cluster.start_and_stop(REGISTRY)).applied_index() == 3  # nothing to do
    assert cluster.rows("SELECT release, level FROM node_release") == [
        {"release": __version__, "level": HIGHEST_SUPPORTED}
    ]
    upgraded = await cluster.start_and_stop(NEXT_REGISTRY)
    assert upgraded.active_level == NEXT_LEVEL
    assert cluster.rows("SELECT count(*) AS notes FROM node_note") == [{"notes": 0}]
    assert cluster.rows("SELECT level FROM node_release") == [{"level": NEXT_LEVEL}]
    assert (await cluster.start_and_stop(NEXT_REGISTRY)).applied_index() == upgraded.applied_index()


async def test_new_cluster_starts_at_the_level_of_its_release(tmp_path: Path) -> None:
    cluster = SingleNodeCluster(tmp_path)
    assert (await cluster.start_and_stop(NEXT_REGISTRY)).active_level == NEXT_LEVEL
    numbers = [
        row["number"] for row in cluster.rows("SELECT number FROM migration WHERE room = 'node' ORDER BY number")
    ]
    assert numbers == [
        step.number for feature in NEXT_REGISTRY.features if feature.name == "node" for step in feature.schema
    ]


async def test_failing_migration_keeps_the_level_and_the_node_starts(tmp_path: Path) -> None:
    cluster = SingleNodeCluster(tmp_path)
    await cluster.start_and_stop(REGISTRY)
    assert (await cluster.start_and_stop(registry_with_failing_migration())).active_level == HIGHEST_SUPPORTED
    assert cluster.rows("SELECT level FROM node_release") == [{"level": NEXT_LEVEL}]  # what the release supports
    assert (await cluster.start_and_stop(NEXT_REGISTRY)).active_level == NEXT_LEVEL  # a corrected build


class LeaderNode:
    """The leader of three nodes. Its commands are applied at once, and the test reports the other nodes' releases."""

    def __init__(self, home: Path, registry: Registry) -> None:
        self.path, self.clock = home / "state.db", FakeClock()
        self.clock.wall = self.now_ms = 1_800_000_000_000
        self.state_machine = SqliteStateMachine(self.path, registry, LOG, incarnation="test")
        self.current_status = Status(
            "n1", 3, 0, 0, 1, 0, "", 0, role="leader", leader="n1", voters=("n1", "n2", "n3"), connected=("n2", "n3")
        )
        self.proposed: list[str] = []
        self.rejection_code = ""
        migration = self.state_machine.schema_command(ids.uuid7(self.now_ms, bytes(10)), "n1")
        assert migration is not None
        self.apply(migration)
        self.upgrade = UpgradeManager(self, self.state_machine, self.path, "n1", self.clock, SystemRandomSource(), LOG)  # type: ignore[arg-type]

    def apply(self, command: bytes, node: str = "n1") -> bytes:
        entry = Entry(self.state_machine.applied_index() + 1, 3, self.now_ms, node, (command,))
        return self.state_machine.apply(entry).outcomes[0]

    def propose_as(self, command: Command, node: str) -> None:
        versioned = encode_for_level(command, self.state_machine.active_level)
        number = self.state_machine.applied_index().to_bytes(10)
        self.apply(
            codec.encode(
                Envelope(
                    ids.uuid7(self.now_ms, number),
                    ADMIN,
                    "",
                    type(command).action.name,
                    versioned.version,
                    msgspec.Raw(versioned.body),
                )
            ),
            node,
        )

    def report_peers(self, level: int, *names: str) -> None:
        for name in names:
            self.propose_as(ReportRelease(node=name, release=f"0.{level}.0", level=level), name)

    # The interface of ClusterNode

    async def propose(self, command: bytes) -> bytes:
        if self.rejection_code:
            raise Unavailable(self.rejection_code, "not now")
        self.proposed.append(codec.decode_envelope(command).name)
        return self.apply(command)

    async def read_barrier(self) -> None:
        return

    def status(self) -> Status:
        return self.current_status

    def set_status(self, **changes: Any) -> None:
        self.current_status = msgspec.structs.replace(self.current_status, **changes)

    async def check_after(self, *, after_ms: int = 1000) -> list[str]:
        """Let time pass, check once, and return the names of the proposed commands."""
        self.clock.mono += after_ms
        self.clock.wall += after_ms
        self.now_ms += after_ms
        # An entry of another node, so that the log time advances.
        self.state_machine.apply(Entry(self.state_machine.applied_index() + 1, 3, self.now_ms, "n2", ()))
        self.proposed = []
        await self.upgrade._check()
        return self.proposed

    def close(self) -> None:
        self.upgrade.close()
        self.state_machine.close()


@pytest.fixture
async def leader(tmp_path: Path) -> AsyncIterator[LeaderNode]:
    node = LeaderNode(tmp_path, NEXT_REGISTRY)
    yield node
    node.close()


async def test_leader_raises_the_level_once_all_voters_support_it(leader: LeaderNode) -> None:
    assert await leader.check_after() == ["ReportRelease"]
    leader.report_peers(NEXT_LEVEL, "n2")
    leader.report_peers(1, "n3")
    assert await leader.check_after(after_ms=20_000) == []
    leader.report_peers(NEXT_LEVEL, "n3")
    assert await leader.check_after() == ["RaiseLevel"]
    assert leader.state_machine.active_level == NEXT_LEVEL
    for _ in BACKFILLS:
        assert await leader.check_after() == ["ContinueBackfill"]
    assert await leader.check_after() == []


async def test_new_leader_waits_before_it_raises_the_level(leader: LeaderNode) -> None:
    leader.set_status(voters=("n1",), connected=())
    leader.propose_as(ReportNode(node="n4", name="n4", facts=FACTS), "n4")
    leader.report_peers(1, "n4")
    assert await leader.check_after(after_ms=30 * HOUR_MS) == ["ReportRelease"]  # no node has reported since
    assert await leader.check_after(after_ms=9_000) == []
    leader.set_status(connected=("n4",))  # the missing node connects in time
    assert await leader.check_after(after_ms=2_000) == []
    leader.set_status(term=4, connected=())  # another term: the wait starts again
    assert await leader.check_after(after_ms=9_000) == []
    assert await leader.check_after(after_ms=9_000) == []
    assert await leader.check_after(after_ms=2_000) == ["RaiseLevel"]


async def test_follower_and_halted_node_do_not_raise_the_level(leader: LeaderNode) -> None:
    leader.report_peers(NEXT_LEVEL, "n2", "n3")
    leader.set_status(role="follower", leader="n2")
    assert await leader.check_after() == ["ReportRelease"]
    assert await leader.check_after(after_ms=60_000) == []
    leader.set_status(role="leader", halt_reason="upgrade this node")
    assert await leader.check_after(after_ms=7 * HOUR_MS) == []


async def test_release_is_reported_every_six_hours(leader: LeaderNode) -> None:
    leader.set_status(role="follower")
    assert await leader.check_after() == ["ReportRelease"]
    proposed = [await leader.check_after(after_ms=HOUR_MS // 2) for _ in range(24)]
    assert proposed.count(["ReportRelease"]) == 2
    assert proposed.count([]) == 22


async def test_rejected_command_is_retried_after_a_delay(leader: LeaderNode) -> None:
    await leader.check_after()
    leader.report_peers(NEXT_LEVEL, "n2", "n3")
    leader.rejection_code = "too-many-waiting"
    assert await leader.check_after(after_ms=20_000) == []
    leader.rejection_code = ""
    assert await leader.check_after(after_ms=29_000) == []
    assert await leader.check_after(after_ms=2_000) == ["RaiseLevel"]


async def test_failed_report_is_retried_at_the_next_check(leader: LeaderNode) -> None:
    leader.rejection_code = "no-leader"
    assert await leader.check_after() == []
    leader.rejection_code = ""
    assert await leader.check_after() == ["ReportRelease"]


async def test_nothing_is_reported_before_the_tables_exist(tmp_path: Path) -> None:
    node = LeaderNode(tmp_path, NEXT_REGISTRY)
    empty = SqliteStateMachine(tmp_path / "empty.db", NEXT_REGISTRY, LOG, incarnation="test")
    upgrade = UpgradeManager(node, empty, tmp_path / "empty.db", "n9", node.clock, SystemRandomSource(), LOG)  # type: ignore[arg-type]
    node.set_status(role="observer", member="n9")
    await upgrade._check()
    assert node.proposed == []
    upgrade.close()
    empty.close()
    node.close()


async def test_leader_continues_a_backfill_until_it_has_ended(tmp_path: Path) -> None:
    fill = Backfill("number", "n", "INSERT INTO square SELECT n * n FROM number WHERE n BETWEEN ?1 AND ?2")
    numbers = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM c WHERE n < 450) SELECT n FROM c"
    schema = (
        SchemaChange(1, f"CREATE TABLE number (n INTEGER PRIMARY KEY); INSERT INTO number {numbers}"),
        SchemaChange(2, "CREATE TABLE square (n INTEGER PRIMARY KEY)", level=HIGHEST_SUPPORTED, backfill=fill),
    )
    leader = LeaderNode(tmp_path, Registry((*REGISTRY.features, Feature(name="square", schema=schema))))
    with contextlib.closing(leader):
        await leader.check_after()
        leader.report_peers(HIGHEST_SUPPORTED, "n2", "n3")
        assert await leader.check_after(after_ms=20_000) == ["RaiseLevel"]
        assert await leader.check_after() == ["ContinueBackfill"]
        leader.set_status(role="follower")
        assert await leader.check_after() == []
        leader.set_status(role="leader", term=4)
        await leader.check_after()
        proposed = [await leader.check_after(after_ms=20_000) for _ in range(3 + len(BACKFILLS))]
        assert proposed == [["ContinueBackfill"]] * (2 + len(BACKFILLS)) + [[]]
        with contextlib.closing(dbs.open_reader(leader.path)) as db:
            assert dbs.fetch_all(db, "SELECT count(*) AS n FROM square") == [{"n": 450}]
