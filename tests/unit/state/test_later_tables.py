"""At a lower feature level, the tables of a later one read as empty, and stop doing so when the level has risen."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import apsw
import pytest

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InternalError
from girginosvm.core.registry import Feature, Registry, SchemaChange
from girginosvm.features.registry import REGISTRY
from girginosvm.state import later_tables
from girginosvm.state.fingerprint import fingerprint
from girginosvm.state.reader import ReaderPool
from girginosvm.state.schema_changes import SchemaStep
from girginosvm.state.tx import Tx
from tests.support.feature_engine import Engine

COATS = "SELECT colour FROM coat ORDER BY peg"


@action("POST /v1/pegs/sql", permission="peg.create", summary="run", audit="run", response=dict[str, Any])
class Run(Command, frozen=True, kw_only=True):
    """Raise the level if asked to, then change rows, then read rows."""

    level: int = 0
    steps: tuple[SchemaStep, ...] = ()
    change: str = ""
    read: str = COATS
    fail: bool = False

    def apply(self, tx: Tx) -> dict[str, Any]:
        if self.level:
            tx.raise_level(self.level, self.steps)
        result = {"changed": tx.execute(self.change) if self.change else None, "read": tx.column(self.read)}
        if self.fail:
            raise Conflict("peg-broke", "at the last step")
        return result


SCHEMA = (
    SchemaChange(1, "CREATE TABLE peg (n INTEGER PRIMARY KEY); INSERT INTO peg VALUES (1), (2)"),
    SchemaChange(
        2,
        """CREATE TABLE coat (peg INTEGER PRIMARY KEY, colour TEXT); INSERT INTO coat VALUES (1, 'red');
        CREATE TABLE peg_new (n INTEGER PRIMARY KEY); INSERT INTO peg_new SELECT * FROM peg;
        DROP TABLE peg; ALTER TABLE peg_new RENAME TO peg""",
        level=2,
    ),
    SchemaChange(3, 'ALTER TABLE coat ADD COLUMN "order" INTEGER; CREATE TABLE hat (peg INTEGER)', level=3),
)
RELEASE = Registry((Feature(name="peg", actions=(Run,), schema=SCHEMA),), level=3)


@pytest.fixture
def engine() -> Iterator[Engine]:
    with contextlib.closing(Engine(RELEASE, level=1)) as created:
        yield created


def raise_level(engine: Engine, level: int, *, fail: bool = False) -> Any:
    return engine.run(Run(level=level, steps=engine.machine.pending_schema_steps(level), fail=fail))


def read_everywhere(engine: Engine, sql: str = COATS) -> list[Any]:
    """Read on the reader and on the writer, which both keep their prepared statements."""
    values = engine.reader.column(sql)
    assert engine.run(Run(read=sql))["read"] == values
    return values


@pytest.mark.parametrize(
    ("sql", "expected"),
    [
        (COATS, []),
        ('SELECT coat."order" FROM coat JOIN hat USING (peg)', []),
        ("SELECT count(*) FROM coat", [0]),
        ("SELECT ifnull(c.colour, 'none') FROM peg LEFT JOIN coat c ON c.peg = n", ["none", "none"]),
        ("SELECT n FROM peg WHERE n NOT IN (SELECT peg FROM coat) ORDER BY n", [1, 2]),
        ("SELECT n, 'x' FROM peg WHERE n = 2 UNION ALL SELECT peg, colour FROM coat", [2]),
        ("WITH worn AS (SELECT * FROM coat) SELECT count(*) FROM worn", [0]),
        ("\n WITH RECURSIVE r(n) AS (SELECT 1 UNION SELECT peg FROM coat, r) SELECT n FROM r", [1]),
    ],
)
def test_later_table_reads_as_empty(engine: Engine, sql: str, expected: list[Any]) -> None:
    assert read_everywhere(engine, sql) == expected


@pytest.mark.parametrize(
    ("sql", "changed", "pegs"),
    [
        ("UPDATE coat SET colour = 'blue'", 0, [1, 2]),
        ("DELETE FROM coat WHERE peg IN (SELECT n FROM peg)", 0, [1, 2]),
        ("DELETE FROM peg WHERE n = 1 AND n NOT IN (SELECT peg FROM coat)", 1, [2]),
        ("INSERT INTO peg SELECT 3 + count(*) FROM coat", 1, [1, 2, 3]),
    ],
)
def test_changes_see_later_table_as_empty(engine: Engine, sql: str, changed: int, pegs: list[int]) -> None:
    assert engine.run(Run(change=sql, read="SELECT n FROM peg ORDER BY n")) == {"changed": changed, "read": pegs}


@pytest.mark.parametrize(
    "sql",
    [
        "INSERT INTO coat (peg) VALUES (2)",
        "INSERT INTO coat (peg) VALUES (2) ON CONFLICT DO UPDATE SET colour = ''",
        "DELETE FROM caot",
        "DELETE FROM peg_new",
        "INSERT INTO peg VALUES (NULL); DELETE FROM coat",
    ],
)
def test_insert_unknown_table_and_several_statements_fail(engine: Engine, sql: str) -> None:
    with pytest.raises(InternalError):
        engine.run(Run(change=sql))


def test_rows_appear_when_the_level_rises(engine: Engine) -> None:
    assert read_everywhere(engine) == []
    assert raise_level(engine, 2)["read"] == ["red"]
    assert read_everywhere(engine) == ["red"]
    assert read_everywhere(engine, "SELECT colour FROM coat LEFT JOIN hat USING (peg)") == ["red"]


def test_table_is_empty_again_after_a_trial_or_a_failed_raise(engine: Engine) -> None:
    engine.machine.dry_run_schema_steps(engine.machine.pending_schema_steps(3))
    assert read_everywhere(engine) == []
    with pytest.raises(Conflict, match="last step"):
        raise_level(engine, 2, fail=True)
    assert read_everywhere(engine) == []


def test_rows_appear_with_a_snapshot_of_a_higher_level(engine: Engine, tmp_path: Path) -> None:
    with contextlib.closing(Engine(RELEASE, level=1)) as leader:
        raise_level(leader, 3)
        leader.run(Run())
        leader.machine.snapshot(tmp_path / "snapshot")
        assert read_everywhere(engine) == []
        engine.machine.install(tmp_path / "snapshot")
        assert engine.reader.column(COATS) == ["red"]
        leader.run(Run(change="INSERT INTO peg SELECT 10 + peg FROM coat"))
        engine.machine.apply(leader.log[-1])
        assert fingerprint(engine.reader_db) == fingerprint(leader.reader_db)


def test_pool_follows_the_level(engine: Engine) -> None:
    async def read_both_ways() -> list[list[Any]]:
        return [await read(lambda reader: reader.column(COATS)) for read in (pool.read, pool.read_inline)]

    with contextlib.closing(ReaderPool(engine.path, engine.machine.later_tables)) as pool:
        assert asyncio.run(read_both_ways()) == [[], []]
        raise_level(engine, 2)
        assert asyncio.run(read_both_ways()) == [["red"], ["red"]]


def test_first_read_after_prepare_builds_no_tables(engine: Engine) -> None:
    later_tables._newest_tables.cache_clear()
    with contextlib.closing(ReaderPool(engine.path, engine.machine.later_tables)) as pool:
        asyncio.run(pool.prepare())
        assert later_tables._newest_tables.cache_info().misses == 1
        assert asyncio.run(pool.read(lambda reader: reader.column(COATS))) == []
        assert later_tables._newest_tables.cache_info().misses == 1


def test_database_stays_as_it_is(engine: Engine) -> None:
    before = fingerprint(engine.reader_db).tables
    engine.run(Run(change="DELETE FROM coat"))
    assert (
        fingerprint(engine.reader_db).tables.keys()
        == before.keys()
        == {"event", "machine_state", "migration", "peg", "request"}
    )


def test_lost_table_of_the_active_level_is_an_error(engine: Engine) -> None:
    raise_level(engine, 2)
    engine.run(Run(change="DROP TABLE coat", read="SELECT 1"))
    with pytest.raises(apsw.SQLError, match="no such table: coat"):
        engine.reader.all(COATS)


def test_newest_level_never_builds_the_stand_ins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(later_tables, "_newest_tables")
    with contextlib.closing(Engine()) as newest:
        newest.furnish()
        with pytest.raises(apsw.SQLError, match="no such table: caot"):
            newest.reader.all("SELECT * FROM caot")


# The level of a release that has only begun has no table of its own yet.
LAST_LEVEL_WITH_A_TABLE = max(
    step.level for feature in REGISTRY.features for step in feature.schema if "CREATE TABLE" in step.sql
)


@pytest.mark.parametrize("level", range(1, LAST_LEVEL_WITH_A_TABLE))
def test_every_table_of_the_release_can_be_read_at_every_level(level: int) -> None:
    with contextlib.closing(Engine()) as newest, contextlib.closing(Engine(level=level)) as older:
        later = fingerprint(newest.reader_db).tables.keys() - fingerprint(older.reader_db).tables.keys()
        assert later
        for table in later:
            columns = newest.reader.column("SELECT '\"' || name || '\"' FROM pragma_table_info(?)", (table,))
            assert older.reader.all(f"SELECT {', '.join(f't.{name}' for name in columns)} FROM {table} t") == []
