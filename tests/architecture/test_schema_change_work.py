"""From feature level 4 on, no log entry of a schema change does work that grows with the number of rows.

Nothing else is applied meanwhile, not even a failover. Each step runs on two databases that have made-up rows in every
table, and its work is counted: the instructions of SQLite, and the pages that it visits. Some statements, such as
DROP TABLE, visit every page in one instruction.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import NamedTuple

import apsw
import pytest

from girginosvm.core.registry import Backfill, SchemaChange
from girginosvm.features.administration.cluster.backfills import ContinueBackfill
from girginosvm.features.registry import REGISTRY
from girginosvm.state.schema import BOOTSTRAP

FIRST_BOUNDED_LEVEL = 4
FEW_ROWS, MANY_ROWS = 250, 1000
# Tables that stay small in every cluster, so that a step may read or change all their rows. Add one with its reason.
SMALL_TABLES = {
    *("member", "node", "host_turn"),  # one row for each node
    *("machine_state", "migration"),  # one row, and one for each schema change
    *("user", "token", "session", "sign_in_source"),  # of the staff; tenants have tables of their own
    *("plan", "traffic_volume", "plan_content"),  # at most one row for each of the 1,000 plans
    "backup_report",  # at most one row for each of the 32 alert channels
}
_VALUES = {"INTEGER": "k", "BLOB": "CAST(k AS BLOB)"}
_TEXT = "printf('%08d', k)"
Changes = dict[str, SchemaChange]
CHANGES = {f"{feature.name}.{change.number}": change for feature in REGISTRY.features for change in feature.schema}


class Work(NamedTuple):
    instructions: int
    pages: int


def fill(db: apsw.Connection, count: int) -> None:
    """Give every empty table rows. Row k has the value k in all columns, so that joins find partners."""
    db.config(apsw.SQLITE_DBCONFIG_ENABLE_TRIGGER, 0)
    for (table,) in db.execute("SELECT name FROM sqlite_schema WHERE type = 'table'").fetchall():
        columns = db.execute("SELECT name, type FROM pragma_table_info(?)", (table,)).fetchall()
        rows = 1 if table in SMALL_TABLES or columns[0][0] == "one" else count
        values = ", ".join(_VALUES.get(str(kind), _TEXT) for _, kind in columns)
        if db.execute(f"SELECT 1 FROM {table} LIMIT 1").fetchone() is None:
            numbers = f"WITH RECURSIVE c(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM c WHERE k < {rows})"
            db.execute(f"{numbers} INSERT OR IGNORE INTO {table} SELECT {values} FROM c")
    db.config(apsw.SQLITE_DBCONFIG_ENABLE_TRIGGER, 1)


def count_work(db: apsw.Connection, sql: str, params: tuple[apsw.SQLiteValue, ...] = ()) -> Work:
    instructions = 0

    def count() -> bool:
        nonlocal instructions
        instructions += 10
        return False

    db.status(apsw.SQLITE_DBSTATUS_CACHE_HIT, True)
    db.set_progress_handler(count, 10)
    db.execute(sql, params).fetchall()
    db.set_progress_handler(None)
    return Work(instructions, db.status(apsw.SQLITE_DBSTATUS_CACHE_HIT)[0])


def work_of(db: apsw.Connection, name: str, change: SchemaChange) -> Iterator[tuple[str, Work]]:
    """Run a schema change and the first batch of its backfill."""
    yield name, count_work(db, change.sql)
    if backfill := change.backfill:
        select = f"SELECT {backfill.key} FROM {backfill.table} ORDER BY 1 LIMIT {ContinueBackfill().rows}"
        keys = [key for (key,) in db.execute(select)]
        yield f"{name}: search of the backfill", count_work(db, select)
        yield f"{name}: backfill", count_work(db, backfill.sql, (keys[0], keys[-1]))


def database_before(level: int, changes: Changes, rows: int) -> apsw.Connection:
    db = apsw.Connection(":memory:")
    db.execute("PRAGMA page_size = 512; PRAGMA ignore_check_constraints = on")
    db.execute(BOOTSTRAP)
    for change in sorted(changes.values(), key=lambda change: change.level):
        if change.level < level:
            db.execute(change.sql)
    fill(db, rows)
    return db


def growing_steps(changes: Changes, databases: list[apsw.Connection]) -> list[str]:
    """Return the steps whose work differs between a small and a large database. Both stay as they are."""
    measured = []
    for db in databases:
        db.execute("BEGIN")
        measured.append([step for name, change in changes.items() for step in work_of(db, name, change)])
        db.execute("ROLLBACK")
    # Each search in a larger table passes a page more, so a batch may visit more pages, but not as many times more.
    return [
        name
        for (name, few), (_, many) in zip(*measured, strict=True)
        if many.instructions - few.instructions >= MANY_ROWS - FEW_ROWS
        or many.pages > (2 * few.pages if name.endswith("backfill") else few.pages + 20)
    ]


@contextlib.contextmanager
def databases_before(level: int) -> Iterator[list[apsw.Connection]]:
    with (
        contextlib.closing(database_before(level, CHANGES, FEW_ROWS)) as small,
        contextlib.closing(database_before(level, CHANGES, MANY_ROWS)) as large,
    ):
        yield [small, large]


@pytest.fixture(scope="module")
def level_3() -> Iterator[list[apsw.Connection]]:
    with databases_before(4) as databases:
        yield databases


@pytest.mark.parametrize("level", range(FIRST_BOUNDED_LEVEL, REGISTRY.level + 1))
def test_no_step_grows_with_the_number_of_rows(level: int) -> None:
    changes = {name: change for name, change in CHANGES.items() if change.level == level}
    with databases_before(level) as databases:
        assert growing_steps(changes, databases) == [], "see docs/development/feature-levels.md#large-tables"


NOTES = "CREATE TABLE note (vm TEXT PRIMARY KEY, name TEXT NOT NULL) STRICT;"
COPY = "INSERT OR IGNORE INTO note SELECT id, name FROM vm WHERE "


@pytest.mark.parametrize(
    "change",
    [
        SchemaChange(1, NOTES + COPY + "true"),
        SchemaChange(1, "UPDATE vm SET tags = '[]' WHERE tags = ''"),
        SchemaChange(1, "CREATE INDEX vm_vcpu ON vm (vcpu)"),
        SchemaChange(1, "ALTER TABLE vm ADD COLUMN note TEXT NOT NULL DEFAULT '' CHECK (note <> name)"),
        SchemaChange(1, "DROP TABLE operation"),
        SchemaChange(1, NOTES, backfill=Backfill("vm", "vcpu", COPY + "vcpu BETWEEN ?1 AND ?2")),
        SchemaChange(1, NOTES, backfill=Backfill("vm", "id", COPY + "id >= ?1 AND ?2 IS NOT NULL")),
    ],
    ids=["copy", "scan", "index", "column", "drop", "key without index", "batch without end"],
)
def test_step_that_grows_is_found(change: SchemaChange, level_3: list[apsw.Connection]) -> None:
    assert growing_steps({"note.1": change}, level_3)


@pytest.mark.parametrize(
    "change",
    [
        SchemaChange(1, NOTES, backfill=Backfill("vm", "id", COPY + "id BETWEEN ?1 AND ?2")),
        SchemaChange(1, "ALTER TABLE member ADD COLUMN note TEXT NOT NULL DEFAULT ''"),
    ],
    ids=["backfill", "small table"],
)
def test_bounded_step_passes(change: SchemaChange, level_3: list[apsw.Connection]) -> None:
    assert growing_steps({"note.1": change}, level_3) == []
