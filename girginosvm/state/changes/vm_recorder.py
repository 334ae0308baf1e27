"""Finds out which VMs a log entry has changed, so that reconcilers need not read all the others.

A row belongs to a VM if it is in the table ``vm``, or has a column of that name. The result is not part of the
replicated state.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

import apsw

from girginosvm.core.log_entries import ChangedVms
from girginosvm.state.sqlite import fetch_all

_NODE_COLUMNS: Final = ("node", "source", "target")
_MAX_ROWS: Final = 2000  # of one entry; after more, reading all VMs is no slower
_NO_VMS: Final = ChangedVms()
_Values = tuple[Any, ...]


class _Layout(NamedTuple):
    """The columns of a table, and the positions of those that have the ID of the VM or of a node."""

    columns: tuple[str, ...]
    vm: int
    nodes: tuple[int, ...]


class VmRecorder:
    """Collects the rows of one entry. SQLite allows no query while it reports a row, so they are examined later."""

    def __init__(self, db: apsw.Connection) -> None:
        self._db = db
        self._schema_version = -1
        self._layouts: dict[str, _Layout] = {}
        self._other_tables: set[str] = set()
        self._rows: list[tuple[str, _Values | None, _Values | None]] = []

    def record(self, table: str, update: apsw.PreUpdate) -> None:
        """Keep a row that is about to change, as it is and as it will be."""
        if table not in self._other_tables and len(self._rows) <= _MAX_ROWS:
            self._rows.append((table, update.old, update.new))

    def take(self) -> ChangedVms | None:
        """Return what has changed since the last call, or None if that is not known. Changes that were rolled back may
        be included."""
        rows, self._rows = self._rows, []
        if not rows:
            return _NO_VMS
        if self._has_schema_changed() or len(rows) > _MAX_ROWS:
            return None
        vms: set[str] = set()
        nodes: set[str] = set()
        columns: set[str] = set()
        for table, old, new in rows:
            if (layout := self._layout(table)) is None:
                continue
            for values in filter(None, (old, new)):
                vms.add(str(values[layout.vm]))
                nodes.update(str(values[position]) for position in layout.nodes)
            if table == "vm":
                columns.update(_changed_columns(layout, old, new))
        return ChangedVms(frozenset(vms), frozenset(nodes), frozenset(columns))

    def _has_schema_changed(self) -> bool:
        # Unlike ``Connection.pragma``, ``execute`` keeps the statement prepared.
        version: int = self._db.execute("PRAGMA schema_version").get
        before, self._schema_version = self._schema_version, version
        if before != self._schema_version:
            self._layouts.clear()
            self._other_tables.clear()
        return before != self._schema_version

    def _layout(self, table: str) -> _Layout | None:
        if table not in self._layouts and table not in self._other_tables:
            rows = fetch_all(self._db, "SELECT name FROM pragma_table_xinfo(?) ORDER BY cid", (table,))
            columns, key = tuple(row["name"] for row in rows), "id" if table == "vm" else "vm"
            if key in columns:
                nodes = tuple(columns.index(name) for name in _NODE_COLUMNS if name in columns)
                self._layouts[table] = _Layout(columns, columns.index(key), nodes)
            else:
                self._other_tables.add(table)
        return self._layouts.get(table)


def _changed_columns(layout: _Layout, old: _Values | None, new: _Values | None) -> tuple[str, ...]:
    if old is None or new is None:
        return layout.columns
    return tuple(name for name, before, after in zip(layout.columns, old, new, strict=False) if before != after)
