"""Hides rows from the statements of a reader, so that a query needs no condition of its own for that.

A WITH clause gives the name of each filtered table to its visible rows. SQLite merges it into the statement, which so
keeps its indexes.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from typing import Final, NamedTuple

import apsw

from girginosvm.state.later_tables import columns_of, with_definitions

_INDEX_HINT: Final = re.compile(r"(\b(?:FROM|JOIN) (\w+)(?: \w+)?) INDEXED BY \w+")


class RowFilter(NamedTuple):
    """What a user of ``projects`` sees: for some tables a condition on their rows, and columns that read as empty.

    In a condition the row is called ``stored``, and ``main.TABLE`` has all rows of a table.
    ``history_owners`` is a SELECT for the ``id`` of each object whose events or operations may be visible.
    """

    projects: tuple[str, ...]
    conditions: Mapping[str, str]
    blank_columns: Mapping[str, tuple[str, ...]]
    history_owners: str

    def apply(self, db: apsw.Connection, sql: str) -> str:
        """Return a SELECT statement that reads only the visible rows."""
        tables = [table for table in self.conditions if table in _words(sql)]
        if not tables:
            return sql
        if "INDEXED BY" in sql:  # only real tables can have that
            sql = _INDEX_HINT.sub(lambda hint: hint[1] if hint[2] in tables else hint[0], sql)
        return with_definitions(sql, ", ".join(self._definition(db, table) for table in tables))

    def _definition(self, db: apsw.Connection, table: str) -> str:
        columns = "*"
        if blank := self.blank_columns.get(table):
            columns = ", ".join(f"'' AS {name}" if name in blank else name for name in columns_of(db, table))
        return f"{table} AS NOT MATERIALIZED (SELECT {columns} FROM main.{table} stored WHERE {self.conditions[table]})"


def quote(text: str) -> str:
    """Return a text as an SQL literal. A condition cannot have parameters, since statements number their own."""
    return apsw.format_sql_value(text)


@functools.lru_cache(maxsize=256)
def _words(sql: str) -> frozenset[str]:
    return frozenset(re.findall(r"\w+", sql))
