"""Connections to the state database: one writer, many readers, in WAL mode.

A power loss may take the last commits. The journal replays them.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import apsw

from girginosvm.core.failpoints import failpoint
from girginosvm.core.system import path_checks
from girginosvm.core.texts.stored_messages import decode_text

# Functions whose result may differ between two replicas. Column defaults may not use them either.
_NONDETERMINISTIC_FUNCTIONS: Final = frozenset(
    {
        "random",
        "randomblob",
        "date",
        "time",
        "datetime",
        "julianday",
        "unixepoch",
        "strftime",
        "timediff",
        "current_date",
        "current_time",
        "current_timestamp",
        "changes",
        "total_changes",
        "last_insert_rowid",
        "sqlite_source_id",
        "sqlite_version",
        "sqlite_compileoption_get",
        "sqlite_compileoption_used",
        "sqlite_log",
        "load_extension",
        "fts3_tokenizer",
    }
)
# A command runs inside the transaction of its entry, so it must not control transactions or settings.
_FORBIDDEN_IN_COMMANDS: Final = frozenset({apsw.SQLITE_TRANSACTION, apsw.SQLITE_SAVEPOINT, apsw.SQLITE_PRAGMA})
# Errors that every replica gets alike, since they come from the statement and the rows. All others (disk, memory,
# locks) concern this node only.
DETERMINISTIC_ERRORS: Final = (
    apsw.ConstraintError,
    apsw.SQLError,
    apsw.AuthError,
    apsw.BindingsError,
    apsw.MismatchError,
    apsw.RangeError,
    apsw.TooBigError,
)
# Any SQLite error, for callers that must not import apsw.
SqliteError: Final = apsw.Error

_WRITER_PRAGMAS: Final = (
    "journal_mode=wal",
    "foreign_keys=on",
    "trusted_schema=off",
    "temp_store=memory",  # for the undo journal of savepoints, which would write each page twice
    "cache_size=-16000",
    "wal_autocheckpoint=0",  # ``Checkpoints`` replaces it, since SQLite ignores its own errors
    "synchronous=normal",
)
# An SQL function of readers: sorts text by the numbers in it, as in addresses.
IN_ORDER: Final = "in_order"
# An SQL function of readers: the English text of a stored message, from the column and the prefix of its codes.
SHOWN_TEXT: Final = "shown_text"
_NUMBER: Final = re.compile("[0-9]+")
_NUMBER_WIDTH: Final = 10
_CACHED_STATEMENTS: Final = 400  # apsw keeps the statements of this many last executions; it allows up to 512

Row = dict[str, Any]


class SqlAuthorizer:
    """Forbids nondeterministic SQL on the writing connection; while ``in_command``, also transactions and pragmas.

    SQLite calls it when a statement is prepared, for each function in it and in its views, triggers and defaults.
    """

    def __init__(self) -> None:
        self.in_command = False

    def __call__(self, operation: int, first: str | None, second: str | None, *_: Any) -> int:
        """Return SQLITE_OK or SQLITE_DENY for one operation of a statement (sqlite3_set_authorizer)."""
        if operation == apsw.SQLITE_FUNCTION and (second or "").lower() in _NONDETERMINISTIC_FUNCTIONS:
            return int(apsw.SQLITE_DENY)
        if operation in (apsw.SQLITE_ATTACH, apsw.SQLITE_DETACH):
            return int(apsw.SQLITE_DENY)
        # ALTER TABLE ... ADD COLUMN uses this pragma internally to check existing rows.
        is_alter_table = operation == apsw.SQLITE_PRAGMA and first == "quick_check"
        if self.in_command and operation in _FORBIDDEN_IN_COMMANDS and not is_alter_table:
            return int(apsw.SQLITE_DENY)
        return int(apsw.SQLITE_OK)


def execute_control(db: apsw.Connection, sql: str) -> None:
    """Begin or end a transaction or savepoint.

    The flag keeps these statements apart in the statement cache. Otherwise a command could use them from the cache,
    past the ``SqlAuthorizer``.
    """
    db.execute(sql, prepare_flags=apsw.SQLITE_PREPARE_PERSISTENT)


def open_writer(path: Path) -> apsw.Connection:
    """Open the only connection that writes. Only the raft process may call this."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if not path_checks.exists(path):
        for wal_file in _wal_files(path):  # those of a removed database must not get into the new one
            wal_file.unlink(missing_ok=True)
    db = apsw.Connection(str(path), statementcachesize=_CACHED_STATEMENTS)
    restrict_to_owner(path)
    db.set_busy_timeout(5000)
    try:
        for pragma in _WRITER_PRAGMAS:
            db.execute(f"pragma {pragma}").fetchall()
        _use_stable_query_plans(db)
    except apsw.Error:
        db.close()
        raise
    db.authorizer = SqlAuthorizer()
    return db


def quarantine(path: Path) -> Path:
    """Rename a damaged database that no process has open, and return its new path. Replaces an earlier one.

    The database is renamed before its WAL files: alone, those belong to no database.
    """
    target = path.with_name(f"{path.name}.damaged")
    failpoint("database.aside:before")
    os.replace(path, target)
    for wal_file, target_file in zip(_wal_files(path), _wal_files(target), strict=True):
        target_file.unlink(missing_ok=True)
        if path_checks.exists(wal_file):
            os.replace(wal_file, target_file)
    failpoint("database.aside:after")
    return target


def restrict_to_owner(path: Path) -> None:
    """Set mode 0600 on a database and its WAL files. SQLite creates later ones with the mode of the database."""
    for file in (path, *_wal_files(path)):
        with contextlib.suppress(OSError):  # it is missing, or the disk has a fault that SQLite reports
            file.chmod(0o600)


def _wal_files(path: Path) -> tuple[Path, Path]:
    return path.with_name(f"{path.name}-wal"), path.with_name(f"{path.name}-shm")


def open_reader(path: Path) -> apsw.Connection:
    """Open a read-only connection. Any process may open any number of them."""
    db = apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE, statementcachesize=_CACHED_STATEMENTS)
    db.set_busy_timeout(1000)
    for pragma in ("query_only=on", "trusted_schema=off", "cache_size=-8000"):
        db.execute(f"pragma {pragma}").fetchall()
    db.create_scalar_function(IN_ORDER, pad_numbers, 1, deterministic=True)
    db.create_scalar_function(SHOWN_TEXT, _shown_text, 2, deterministic=True)
    _use_stable_query_plans(db)
    return db


def pad_numbers(*arguments: Any) -> str:
    """Return a text with leading zeros in its numbers, so that 10.0.0.9 is sorted before 10.0.0.10."""
    return _NUMBER.sub(lambda match: match[0].zfill(_NUMBER_WIDTH), str(arguments[0]))


def _shown_text(*arguments: Any) -> str:
    return decode_text(*map(str, arguments))


def _use_stable_query_plans(db: apsw.Connection) -> None:
    """Plan each statement once. Otherwise SQLite prepares it again when a bound value could change the plan
    (sqlite.org/queryplanner-ng.html#qpsg), which takes longer than to run it."""
    db.config(apsw.SQLITE_DBCONFIG_ENABLE_QPSG, 1)


def fetch_all(db: apsw.Connection, sql: str, params: Iterable[Any] = ()) -> list[Row]:
    """All rows as dictionaries by column name."""
    return rows_of(db.execute(sql, tuple(params)))


def rows_of(cursor: apsw.Cursor) -> list[Row]:
    """Return all rows of a running statement as dictionaries by column name."""
    try:
        names = [column[0] for column in cursor.get_description()]
    except apsw.ExecutionCompleteError:  # there are no rows
        return []
    return [dict(zip(names, row, strict=False)) for row in cursor]
