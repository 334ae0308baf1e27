"""Computes digests of tables and rows. Two members at the same log index must have the same digests.

All tables count: everything in the database comes from the log. Rows are hashed as msgpack in the order of their key,
so the layout of the file and the order of writing make no difference.
"""

from __future__ import annotations

import hashlib
from typing import Final

import apsw
import msgspec

from girginosvm.state.sqlite import fetch_all

_TABLES: Final = """
SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite\\_%' ESCAPE '\\' ORDER BY name"""


class Fingerprint(msgspec.Struct, frozen=True):
    """The digest of a database after entry ``index``. ``tables`` shows which tables differ."""

    index: int
    digest: str
    tables: dict[str, str]


def fingerprint(db: apsw.Connection) -> Fingerprint:
    """The fingerprint of the state that ``db`` sees, read in one transaction."""
    if db.in_transaction:
        return _compute(db)
    db.execute("BEGIN")
    try:
        return _compute(db)
    finally:
        db.execute("ROLLBACK")


def _compute(db: apsw.Connection) -> Fingerprint:
    index = int(fetch_all(db, "SELECT applied_index FROM machine_state")[0]["applied_index"])
    tables = {row["name"]: _hash_rows(db, row["name"]).hexdigest() for row in fetch_all(db, _TABLES)}
    digest = hashlib.sha256(msgspec.msgpack.encode(sorted(tables.items()))).hexdigest()
    return Fingerprint(index, digest, tables)


def rows_digest(db: apsw.Connection, table: str, column: str, value: str) -> bytes:
    """The digest of the rows of ``table`` whose ``column`` has this value."""
    return _hash_rows(db, table, f"WHERE {_quote(column)} = ?", (value,)).digest()


def _hash_rows(db: apsw.Connection, table: str, where: str = "", params: tuple[str, ...] = ()) -> hashlib._Hash:
    columns = fetch_all(db, "SELECT name, pk FROM pragma_table_info(?) ORDER BY cid", (table,))
    key = [column["name"] for column in sorted(columns, key=lambda column: column["pk"]) if column["pk"]]
    names = [column["name"] for column in columns]
    order = ", ".join(map(_quote, key or names))
    digest = hashlib.sha256(msgspec.msgpack.encode(names))
    selected = ", ".join(map(_quote, names))
    for row in db.execute(f"SELECT {selected} FROM {_quote(table)} {where} ORDER BY {order}", params):
        digest.update(msgspec.msgpack.encode(row))
    return digest


def _quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
