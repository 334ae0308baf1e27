"""Rows as typed records, and the ways to read rows that a reader and a transaction have in common."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import apsw
import msgspec

from girginosvm.state.later_tables import LaterTables
from girginosvm.state.sqlite import Row, rows_of


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """Base class for the typed rows of a table or of a query.

    A field has the name of its column, unless ``rename`` gives it a better one. Columns without a field are ignored.
    A field has a default only if its column was added at a later feature level, or if it is optional in the query.
    """


class Database:
    """Reads rows. In a command, the ORDER BY of a query for several rows must end with a unique key.

    A table that a later feature level creates reads as empty.
    """

    _db: apsw.Connection
    _later_tables: LaterTables

    def all(self, sql: str, params: Iterable[Any] = ()) -> list[Row]:
        """Return all rows as dictionaries by column name."""
        cursor = self._later_tables.execute(self._db, sql, tuple(params))
        return [] if cursor is None else rows_of(cursor)

    def one(self, sql: str, params: Iterable[Any] = ()) -> Row | None:
        """Return the first row as a dictionary, or None."""
        rows = self.all(sql, params)
        return rows[0] if rows else None

    def load[R: Record](self, kind: type[R], sql: str, params: Iterable[Any] = ()) -> list[R]:
        """Return all rows as records."""
        return [to_record(kind, row) for row in self.all(sql, params)]

    def load_one[R: Record](self, kind: type[R], sql: str, params: Iterable[Any] = ()) -> R | None:
        """Return the first row as a record, or None."""
        row = self.one(sql, params)
        return None if row is None else to_record(kind, row)

    def column(self, sql: str, params: Iterable[Any] = ()) -> list[Any]:
        """Return the first column of all rows."""
        return [next(iter(row.values())) for row in self.all(sql, params)]

    def value(self, sql: str, params: Iterable[Any] = ()) -> Any:
        """Return the first column of the first row, or None if there is no row."""
        values = self.column(sql, params)
        return values[0] if values else None

    def mapping(self, sql: str, params: Iterable[Any] = ()) -> dict[Any, Any]:
        """Return the second column of all rows by the first. The query has two columns, with different names."""
        return dict(tuple(row.values()) for row in self.all(sql, params))

    def has_table(self, table: str) -> bool:
        """Return whether a table exists at the active level."""
        return self._db.table_exists("main", table)

    def column_names(self, table: str) -> tuple[str, ...]:
        """Return the columns that a table has at the active level. This uses no pragma, since commands may not."""
        return tuple(self.all(f"SELECT {table}.* FROM (SELECT 1) LEFT JOIN {table} ON 0")[0])


def to_record[R: Record](kind: type[R], row: Row) -> R:
    """Convert a row to a record. SQLite has no booleans, so 0 and 1 become those where the field is a ``bool``."""
    return msgspec.convert(row, kind, strict=False)
