"""Lets SQL that is written for the newest feature level run at a lower one, where some of its tables do not exist yet.

Such a table reads as empty. UPDATE and DELETE of it change nothing, and INSERT into it fails.

A statement is always tried as it is written. Only if SQLite misses a table, the statement runs again behind a WITH
clause that defines the missing tables without rows. So a cluster at the newest level pays nothing. And since neither
the database nor the connection holds anything for this, nothing has to be undone when the level changes.
"""

from __future__ import annotations

import contextlib
import functools
import re
from collections.abc import Iterable
from typing import Final, NamedTuple

import apsw

from girginosvm.core.registry import Feature, SchemaChange
from girginosvm.state.feature_level import active_level
from girginosvm.state.schema import BOOTSTRAP

_TABLE_NAMES: Final = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name"
_WORD: Final = re.compile(r"\w+")
_OWN_WITH_CLAUSE: Final = re.compile(r"\s*WITH\s+(?:RECURSIVE\s+)?")
_CHANGED_TABLE: Final = re.compile(r"\b(?:UPDATE(?:\s+OR\s+\w+)?|DELETE\s+FROM)\s+(\w+)")
_SECOND_STATEMENT: Final = re.compile(r";\s*(?:SELECT|INSERT|REPLACE|UPDATE|DELETE|WITH)\b")


class _Table(NamedTuple):
    level: int  # from which on it exists
    columns: tuple[str, ...]  # at the newest level


class LaterTables:
    """Runs statements with empty stand-ins for those tables of the features that the active level does not have."""

    def __init__(self, features: Iterable[Feature] = ()) -> None:
        features = tuple(features)
        self._changes = tuple(change for feature in features for change in feature.schema)
        self.holdings = tuple(holding for feature in features for holding in feature.holdings)

    def prepare(self, db: apsw.Connection) -> None:
        """Find the missing tables now, so that the first statement that needs them does not wait for it."""
        self._tables_above(active_level(db))

    def execute(self, db: apsw.Connection, sql: str, params: tuple[apsw.SQLiteValue, ...]) -> apsw.Cursor | None:
        """Run one statement. Return None if it is an UPDATE or DELETE of a table of a later level."""
        try:
            return db.execute(sql, params)
        except apsw.SQLError as error:
            # Of several statements, the first ones have run already and must not run again.
            if not str(error).startswith("no such table") or _SECOND_STATEMENT.search(sql):
                raise
        missing = self._tables_above(active_level(db))
        if not missing.keys().isdisjoint(_CHANGED_TABLE.findall(sql)):
            return None
        used = set(_WORD.findall(sql))
        return db.execute(_with_empty_tables(sql, {name: missing[name] for name in missing if name in used}), params)

    def first_levels(self) -> dict[str, int]:
        """Return the feature level from which on each table exists."""
        return {name: table.level for name, table in _newest_tables(self._changes).items()}

    def _tables_above(self, level: int) -> dict[str, _Table]:
        if all(change.level <= level for change in self._changes):
            return {}
        return {name: table for name, table in _newest_tables(self._changes).items() if table.level > level}


NO_LATER_TABLES: Final = LaterTables()


@functools.cache
def _newest_tables(changes: tuple[SchemaChange, ...]) -> dict[str, _Table]:
    """Find the tables of the newest level by taking an empty database in memory through all levels."""
    first_levels: dict[str, int] = {}
    with contextlib.closing(apsw.Connection(":memory:")) as db:
        db.execute(BOOTSTRAP)
        for level in sorted({1, *(change.level for change in changes)}):
            for change in changes:
                if change.level == level:
                    db.execute(change.sql)
            first_levels = {name: first_levels.get(name, level) for (name,) in db.execute(_TABLE_NAMES)}
        return {name: _Table(level, columns_of(db, name)) for name, level in first_levels.items()}


def columns_of(db: apsw.Connection, table: str) -> tuple[str, ...]:
    """Return the names of the columns of a table."""
    return tuple(name for (name,) in db.execute("SELECT name FROM pragma_table_xinfo(?) ORDER BY cid", (table,)))


def _with_empty_tables(sql: str, tables: dict[str, _Table]) -> str:
    if not tables:
        return sql
    return with_definitions(sql, ", ".join(_empty_table(name, table.columns) for name, table in tables.items()))


def with_definitions(sql: str, definitions: str) -> str:
    """Return a statement with further tables in its WITH clause."""
    if own := _OWN_WITH_CLAUSE.match(sql):
        return f"{own[0]}{definitions}, {sql[own.end() :]}"
    return f"WITH {definitions} {sql}"


def _empty_table(name: str, columns: tuple[str, ...]) -> str:
    values = ", ".join(f'NULL AS "{column}"' for column in columns)
    return f'"{name}" AS (SELECT {values} WHERE 0)'
