"""Entries are applied once, in order, completely or not at all, and alike on all replicas."""

from collections.abc import Iterator

import pytest

from girginosvm.core import ids
from girginosvm.core.errors import Conflict, Invalid, PreconditionFailed
from girginosvm.core.log_entries import ApplyHalted, ApplyResult, Entry
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.storage.pool.commands import AddPool
from tests.support import event_chain
from tests.support.feature_engine import Engine

POOL = AddPool(name="fast", path="/srv/fast")


@pytest.fixture
def engine() -> Iterator[Engine]:
    engine = Engine(level=1)
    yield engine
    engine.close()


def applied_index(engine: Engine) -> int:
    return int(engine.rows("SELECT applied_index AS n FROM machine_state")[0]["n"])


def test_rejection_is_recorded_and_the_index_advances(engine: Engine) -> None:
    engine.run(POOL)
    with pytest.raises(Conflict, match="fast"):
        engine.run(POOL, key="again")
    assert applied_index(engine) == 3
    with pytest.raises(Conflict, match="fast"):
        engine.run(POOL, key="again")
    assert len(engine.rows("SELECT * FROM pool")) == 1


def test_repeated_idempotency_key_returns_the_same_result(engine: Engine) -> None:
    first = engine.run(POOL, key="k")
    assert engine.run(POOL, key="k") == first


def test_request_older_than_a_day_is_not_executed(engine: Engine) -> None:
    with pytest.raises(PreconditionFailed, match="older than 24 h"):
        engine.run(POOL, request_id=ids.uuid7(1_700_000_000_000, b"0123456789"))
    with pytest.raises(Invalid, match="not a UUIDv7"):
        engine.run(POOL, request_id="6fa459ea-ee8a-3ca4-894e-db77e160355e")
    assert engine.rows("SELECT * FROM pool") == []


def test_applied_entry_is_skipped(engine: Engine) -> None:
    engine.run(POOL)
    assert engine.machine.apply(Entry(2, 1, 1, "n1", ())) == ApplyResult(())
    assert applied_index(engine) == 2


def test_invalid_envelope_is_a_result_and_does_not_halt(engine: Engine) -> None:
    outcome = engine.machine.apply(Entry(2, 1, 1_800_000_000_000, "n1", (b"\xff\x00garbage",))).outcomes[0]
    assert b"envelope-invalid" in outcome
    assert applied_index(engine) == 2


def fill_database(engine: Engine) -> None:
    for number in range(500):
        engine.run(AddNetwork(name=f"n{number}", bridge=f"b{number}"))


def test_full_database_halts_without_advancing(engine: Engine) -> None:
    pages = engine.rows("PRAGMA page_count")[0]["page_count"]
    engine.machine._db.execute(f"PRAGMA max_page_count = {pages}")
    with pytest.raises(ApplyHalted, match="could not be applied"):
        fill_database(engine)
    before = applied_index(engine)
    assert len(engine.rows("SELECT * FROM network")) == before - 1


@pytest.mark.parametrize(
    "sql", ["SELECT random()", "SELECT datetime('now')", "SELECT unixepoch()", "ATTACH ':memory:' AS x"]
)
def test_nondeterministic_sql_is_refused_on_the_writing_connection(engine: Engine, sql: str) -> None:
    with pytest.raises(Exception, match="not authorized"):
        engine.machine._db.execute(sql).fetchall()


def test_changed_event_is_found(engine: Engine) -> None:
    engine.run(POOL)
    engine.run(AddNetwork(name="n", bridge="b"))
    assert event_chain.first_broken_event(engine.machine._db) is None
    engine.machine._db.execute("UPDATE event SET text = 'nothing happened' WHERE log_index = 2")
    assert event_chain.first_broken_event(engine.machine._db) == 2


def test_two_replicas_of_a_log_are_equal() -> None:
    replicas = []
    for _ in range(2):
        engine = Engine(level=1)
        engine.furnish()
        tables = [row["name"] for row in engine.rows("SELECT name FROM sqlite_schema WHERE type = 'table'")]
        replicas.append({table: engine.rows(f"SELECT * FROM {table}") for table in tables})
        engine.close()
    assert replicas[0] == replicas[1]
