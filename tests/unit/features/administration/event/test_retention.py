"""Retention: old events and operations are deleted in batches, and the rest of the event log can still be verified."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.cli.diagnostics.offline import effective_settings
from girginosvm.core.access import Role, is_allowed
from girginosvm.core.clock import SystemClock
from girginosvm.core.errors import HostError
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.reconcilers.retention import RetentionReconciler, next_batch
from girginosvm.features.administration.cluster.commands import InitCluster
from girginosvm.features.administration.event import service
from girginosvm.features.administration.event.commands import PruneHistory, SetRetention
from girginosvm.features.administration.event.queries import ShowRetention, VerifyEvents
from girginosvm.features.cluster.node.commands import CordonNode, UncordonNode
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.raft.status import Status
from tests.support.event_chain import first_broken_event
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm
from tests.support.replay_log import replay
from tests.unit.features.administration.event.test_verify_events import verify_all
from tests.unit.features.vm.vm.test_list_indexes import PlanReader

LONG_TIME_MS = 500 * service.DAY_MS
FAR_FUTURE_MS = 1 << 60  # a wall clock that is ahead of the log time


class FutureClock(SystemClock):
    """A clock that is ahead of the log time."""

    def wall_ms(self) -> int:
        return FAR_FUTURE_MS


class QueryPlanReader(PlanReader):
    """Records the plans of queries for a single row, too."""

    def one(self, sql: str, params: Any = ()) -> Any:
        return next(iter(self.all(sql, params)), None)


def add_events(engine: Engine, count: int) -> None:
    """Add events, one with each log entry."""
    for n in range(count):
        engine.run(CordonNode(node=NODE) if n % 2 == 0 else UncordonNode(node=NODE))


@pytest.fixture
def old(engine: Engine, monkeypatch: pytest.MonkeyPatch) -> Engine:
    """Return an event log whose first 20 events are old. A batch has 7 events."""
    monkeypatch.setattr(service, "PRUNE_BATCH", 7)
    create_cluster(engine)
    add_events(engine, 20)
    engine.ahead_ms += LONG_TIME_MS
    add_events(engine, 4)
    return engine


def prune(engine: Engine, **fields: int) -> dict[str, int]:
    """Delete one batch of what is older than 10 days."""
    before = engine.now_ms - 10 * service.DAY_MS
    answer: dict[str, int] = engine.run(
        PruneHistory(**({"events_before_ms": before, "operations_before_ms": before} | fields))
    )
    return answer


def event_count(engine: Engine) -> int:
    return int(engine.rows("SELECT count(*) AS n FROM event")[0]["n"])


def test_each_log_entry_prunes_one_batch_of_oldest_events(old: Engine) -> None:
    count_before, deleted = event_count(old), 0
    while n := prune(old)["events"]:
        assert n <= 7
        deleted += n
        assert first_broken_event(old.reader_db) is None
    assert deleted >= 20
    answer = verify_all(old)
    added = len(old.rows("SELECT 1 FROM event WHERE kind = 'event.pruned'"))
    assert (answer.pruned, answer.events) == (deleted, event_count(old))
    assert answer.events == count_before - deleted + added
    assert answer.head.upper() == old.rows("SELECT hex(event_chain) AS head FROM machine_state")[0]["head"]
    assert old.reader.verify_last_events(3).is_complete
    assert min(row["at_ms"] for row in old.rows("SELECT at_ms FROM event")) > old.now_ms - 10 * service.DAY_MS


@pytest.mark.parametrize("limit", [1, 2, 5, 20_000])
def test_pruned_event_log_is_valid_for_every_chunk_size(old: Engine, limit: int) -> None:
    prune(old)
    assert verify_all(old, limit).pruned == 7


def test_verification_continues_after_its_position_was_pruned(old: Engine) -> None:
    first = VerifyEvents(limit=2).fetch(old.reader)
    prune(old)
    last = VerifyEvents(after=first.next).fetch(old.reader)
    assert (last.next, last.events) == ("", 2 + event_count(old))


@pytest.mark.parametrize(
    "statement",
    [
        "DELETE FROM event WHERE log_index = (SELECT min(log_index) FROM event)",
        "DELETE FROM event WHERE kind = 'event.pruned'",
        "UPDATE event SET text = 'x' WHERE kind = 'event.pruned'",
        "UPDATE event_anchor SET chain = x'00'",
        "UPDATE event_anchor SET events = events + 1",
        "DELETE FROM event_anchor",
        # Delete the first event, and adapt the anchor to the rest.
        "UPDATE event_anchor SET (log_index, n, chain) = (SELECT log_index, n, chain FROM event ORDER BY log_index, n "
        "LIMIT 1); DELETE FROM event WHERE (log_index, n) <= (SELECT log_index, n FROM event_anchor)",
    ],
)
def test_manipulation_of_pruned_event_log_is_detected(old: Engine, statement: str) -> None:
    prune(old)
    old.machine._db.execute(statement)
    with pytest.raises(HostError) as caught:
        verify_all(old)
    assert caught.value.code == "history-broken"


def test_deletion_of_first_event_is_detected_before_pruning(old: Engine) -> None:
    old.machine._db.execute(
        "INSERT INTO event_anchor SELECT 1, log_index, n, chain, 1 FROM event ORDER BY log_index, n LIMIT 1; "
        "DELETE FROM event WHERE (log_index, n) <= (SELECT log_index, n FROM event_anchor)"
    )
    with pytest.raises(HostError):
        verify_all(old)


def test_last_two_days_are_never_pruned(old: Engine) -> None:
    for _ in range(10):
        prune(old, events_before_ms=2**60, operations_before_ms=2**60)
    kinds = [row["kind"] for row in old.rows("SELECT kind FROM event ORDER BY log_index, n")]
    assert kinds[:4] == ["node.cordoned", "node.uncordoned"] * 2
    assert set(kinds[4:]) == {"event.pruned"}
    assert prune(old, events_before_ms=0, operations_before_ms=0) == {"events": 0, "operations": 0}


def test_running_operations_are_not_pruned(engine: Engine) -> None:
    create_cluster(engine)
    vm = create_vm(engine, "web")["vm"]
    for generation in range(1, 6):
        engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=generation))
        engine.run(StopVm(vm=vm, force=True) if generation % 2 else StartVm(vm=vm))
    engine.ahead_ms += LONG_TIME_MS
    add_events(engine, 1)
    assert operations.has_expired(engine.reader, engine.now_ms, 5)
    assert not operations.has_expired(engine.reader, engine.now_ms, 6)
    assert prune(engine)["operations"] == 5
    (operation,) = engine.rows("SELECT state FROM operation")
    assert operation["state"] == "running"
    assert engine.rows("SELECT 1 FROM event WHERE kind = 'operation.pruned'")
    assert prune(engine)["operations"] == 0


def test_pruning_queries_use_indexes(old: Engine) -> None:
    reader = QueryPlanReader(old)
    service.has_expired(reader, 1)
    operations.has_expired(reader, 1, 7)
    reader.all("SELECT log_index, n, at_ms, chain FROM event ORDER BY log_index, n LIMIT 7")
    reader.all("SELECT id FROM operation WHERE finished_at_ms < 1 ORDER BY finished_at_ms, id LIMIT 7")
    assert not [line for line in reader.plan if "TEMP B-TREE" in line], reader.plan
    assert len([line for line in reader.plan if "operation_ended" in line]) == 2


def test_replay_of_pruning_gives_same_rows(old: Engine) -> None:
    while prune(old)["events"]:
        pass
    first, second = (list(replay(tuple(old.log))) for _ in range(2))
    assert first == second
    assert any("PruneHistory done" in line for line in first)


def test_batch_is_due_when_all_its_events_have_expired(old: Engine) -> None:
    assert next_batch(old.reader, wall_ms=FAR_FUTURE_MS) == PruneHistory(
        events_before_ms=old.reader.log_time_ms - 400 * service.DAY_MS
    )
    old.run(SetRetention(event_days=0))
    assert next_batch(old.reader, wall_ms=FAR_FUTURE_MS) is None  # events are kept for ever
    old.run(SetRetention(event_days=501))
    assert next_batch(old.reader, wall_ms=FAR_FUTURE_MS) is None
    old.run(SetRetention(event_days=1))
    batch = next_batch(old.reader, wall_ms=FAR_FUTURE_MS)
    assert batch is not None
    assert batch.events_before_ms == old.reader.log_time_ms - 2 * service.DAY_MS


def test_retention_starts_with_settings_of_first_node(engine: Engine) -> None:
    assert ShowRetention().fetch(engine.reader) == service.Retention(400, 90)  # the defaults
    engine.run(InitCluster(pool_path="/srv", event_days=730, operation_days=30))
    assert ShowRetention().fetch(engine.reader) == service.Retention(730, 30)
    assert engine.run(SetRetention(operation_days=0)) == {"event_days": 730, "operation_days": 0}
    assert ShowRetention().fetch(engine.reader) == service.Retention(730, 0)
    assert engine.event_texts("event.retention") == [
        "retention was changed: events 730 days, completed operations forever (before: 730 days, 30 days)"
    ]
    engine.run(SetRetention(event_days=730))  # changes nothing
    assert len(engine.rows("SELECT 1 FROM event WHERE kind = 'event.retention'")) == 1


def test_effective_settings_show_retention_of_cluster(engine: Engine, tmp_path: Path) -> None:
    engine.run(InitCluster(pool_path="/srv", event_days=730, operation_days=90))
    config = Settings(root=str(tmp_path), event_days=20)
    for name in ("raft", "db"):
        config.path(name).mkdir(parents=True)
    config.path("raft", "member.json").write_text(f'{{"member": "{NODE}"}}')
    config.path("db", "state.db").symlink_to(engine.path)
    assert effective_settings(config) == {"event_days": "730 (to change it: girginosvm event retention set)"}


def test_only_administrators_may_set_retention() -> None:
    roles = [role for role in Role if is_allowed(role, SetRetention.action.permission)]
    assert roles == [Role.ADMIN]


def test_log_time_ahead_of_clock_prunes_nothing(old: Engine) -> None:
    """A former leader's clock was a year ahead, and was corrected later."""
    correct_ms = old.reader.log_time_ms - 400 * service.DAY_MS
    assert next_batch(old.reader, wall_ms=old.reader.log_time_ms) is not None
    assert next_batch(old.reader, wall_ms=correct_ms) is None


@pytest.mark.parametrize("days", [-1, 40_000])
def test_retention_out_of_range_is_refused(days: int) -> None:
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"event_days": days}, Settings)
    with pytest.raises(msgspec.ValidationError):
        msgspec.convert({"event_days": days}, SetRetention)


@pytest.mark.parametrize("role", ["leader", "follower"])
async def test_only_leader_prunes_until_no_batch_is_due(old: Engine, role: str) -> None:
    proposed: list[PruneHistory] = []

    async def status() -> Status:
        return Status("n1", 1, 1, 1, 1, 0, "", 0, role=role)

    async def read(fetch: Any) -> Any:
        return fetch(old.reader)

    async def propose(command: Any) -> object:
        proposed.append(command)
        return old.run(command)

    reconciler = RetentionReconciler(status=status, query_database=read, propose=propose, clock=FutureClock())
    async with asyncio.TaskGroup() as group:
        queue = WorkQueue(group, lambda: None, Logger(level="error"))
        while await reconciler.reconcile(queue) is not None:
            assert len(proposed) < 50
    assert bool(proposed) == (role == "leader")
    assert (next_batch(old.reader, wall_ms=FAR_FUTURE_MS) is None) == (role == "leader")
    assert first_broken_event(old.reader_db) is None
