"""A table together with changes that are not written yet."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import Any

import msgspec

from girginosvm.features.administration.dcim.records import Stored
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class DraftTable[S: Stored]:
    """Reads rows when they are asked for, and keeps changes in memory. ``columns`` are those that ``where`` accepts."""

    def __init__(self, db: Database, table: str, kind: type[S], *columns: str) -> None:
        self._db, self._table, self._kind, self._columns = db, table, kind, ("id", *columns)
        self._stored: dict[tuple[str, str], list[S]] = {}
        self._changed_by_column: defaultdict[tuple[str, str], dict[str, S]] = defaultdict(dict)
        self.changes: dict[str, S | None] = {}  # by ID; None for a deleted row

    def where(self, column: str, value: str) -> list[S]:
        """Return the rows with this value in a column."""
        unchanged = (row for row in self._load(column, value) if row.id not in self.changes)
        return [*unchanged, *self._changed_by_column[column, value].values()]

    def find(self, row_id: str) -> S | None:
        """Return the row with this ID, or None."""
        return self.changes[row_id] if row_id in self.changes else self.stored(row_id)

    def stored(self, row_id: str) -> S | None:
        """Return a row as the database has it, or None."""
        return next(iter(self._load("id", row_id)), None)

    def put(self, row: S) -> None:
        """Add or replace a row."""
        self.delete(row.id)
        self.changes[row.id] = row
        for column in self._columns:
            self._changed_by_column[column, getattr(row, column)][row.id] = row

    def delete(self, row_id: str) -> None:
        """Delete a row."""
        if before := self.changes.get(row_id):
            for column in self._columns:
                del self._changed_by_column[column, getattr(before, column)][row_id]
        self.changes[row_id] = None

    def write(self, tx: Tx, delete_sql: str, insert: Callable[[dict[str, Any]], object]) -> None:
        """Write the changes, with a statement that deletes a row by its ID and a function that inserts one."""
        for row_id in self.changes:
            tx.execute(delete_sql, (row_id,))
        for row in filter(None, self.changes.values()):
            insert(msgspec.structs.asdict(row) | {"created_index": row.created_index or tx.index})

    def _load(self, column: str, value: str) -> list[S]:
        if (column, value) not in self._stored:
            sql = f"SELECT * FROM {self._table} WHERE {column} = ? ORDER BY id"
            rows = self._stored[column, value] = self._db.load(self._kind, sql, (value,))
            self._stored.update({("id", row.id): [row] for row in rows})
        return self._stored[column, value]
