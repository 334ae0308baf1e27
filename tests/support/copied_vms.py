"""Fills a database with copies of one VM, on a node that does not exist."""

from __future__ import annotations

from pathlib import Path

from girginosvm.state import sqlite
from tests.support.fleet import refresh_vm_list

_VM_ID_COLUMNS = {
    "vm": "id",
    "vm_disk": "vm",
    "vm_nic": "vm",
    "vm_found": "vm",
    "usage_interval": "object",
    "operation": "subject_id",
}
_COPY_ID = "printf('%08x-0000-4000-8000-%012x', k, k)"
# SQL expressions for columns that differ in each copy.
_COPY_EXPRESSIONS = {
    **dict.fromkeys(_VM_ID_COLUMNS.values(), _COPY_ID),
    "generation": "1",
    "name": "'crowd' || k",
    "created_index": "created_index + k",
    "path": "path || k",
    "mac": "printf('%012x', k)",
    "tap": "'gvm' || k",
    "power": "CASE k % 10 WHEN 0 THEN 'on' ELSE power END",
    "node": "'elsewhere'",
    "state": "CASE k % 10 WHEN 0 THEN 'running' ELSE state END",
}


def copy_rows_in(database: Path, first: int, last: int, **expressions: str) -> None:
    """Copy the rows of the first VM, once for each number `k`. `expressions` are SQL for further columns."""
    expressions |= _COPY_EXPRESSIONS
    db = sqlite.open_writer(database)
    try:
        template_id = str(sqlite.fetch_all(db, "SELECT id FROM vm ORDER BY created_index, id LIMIT 1")[0]["id"])
        with db:
            for table, key in _VM_ID_COLUMNS.items():
                if not db.table_exists("main", table):  # it is of a later feature level
                    continue
                columns = [
                    row["name"] for row in sqlite.fetch_all(db, f"SELECT name FROM pragma_table_info('{table}')")
                ]
                of_table = expressions | {"state": "'done'"} if table == "operation" else expressions
                values = ", ".join(of_table.get(column, column) for column in columns)
                db.execute(
                    f"WITH RECURSIVE c(k) AS (SELECT {first} UNION ALL SELECT k + 1 FROM c WHERE k < {last}) "
                    f"INSERT INTO {table} SELECT {values} FROM {table}, c WHERE {key} = ?",
                    (template_id,),
                )
            if db.table_exists("main", "vm_list"):
                # Otherwise the next command would complete these rows, for all copies at once.
                db.execute("DELETE FROM usage_change; UPDATE vm_owner SET since_index = 1 WHERE since_index = 0")
                refresh_vm_list(db)
            if db.table_exists("main", "availability_change"):
                db.execute("DELETE FROM availability_change")
        db.execute("pragma wal_checkpoint(truncate)").fetchall()
    finally:
        db.close()
