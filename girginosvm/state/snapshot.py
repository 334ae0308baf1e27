"""Copies of the state database, with SQLite's online backup (sqlite.org/backup.html).

A copy is made in one read transaction, so it contains exactly the state after one entry, and no writer waits. A copy is
installed into the open database in one transaction: connections of other processes see the new rows with their next
transaction, and if the process ends in between, the old rows stay.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final

import apsw

from girginosvm.core.failpoints import failpoint
from girginosvm.core.log_entries import AppliedPosition, SnapshotRejected
from girginosvm.core.system.disk_space import require_space
from girginosvm.state.sqlite import fetch_all, open_reader, restrict_to_owner

_PAGES_PER_STEP: Final = 1024


def applied_position(db: apsw.Connection) -> AppliedPosition:
    """Return the index, term and time of the last log entry that a database has applied."""
    row = fetch_all(db, "SELECT applied_index, applied_term, at_ms FROM machine_state")[0]
    return AppliedPosition(int(row["applied_index"]), int(row["applied_term"]), int(row["at_ms"]))


def page_size(db: apsw.Connection) -> int:
    """Return the page size in bytes. A copy with another page size cannot be installed into a database in WAL mode."""
    return int(fetch_all(db, "SELECT page_size FROM pragma_page_size")[0]["page_size"])


def _database_size(db: apsw.Connection) -> int:
    pages = int(fetch_all(db, "SELECT page_count FROM pragma_page_count")[0]["page_count"])
    return pages * page_size(db)


def copy_to(database: Path, target: Path) -> AppliedPosition:
    """Copy ``database`` durably into the new file ``target``. May run in another thread than the one that writes.

    Raises OSError or apsw.Error if it fails, also if the disk would have no space left for the journal.
    """
    source = open_reader(database)
    try:
        source.execute("BEGIN")
        position = applied_position(source)  # the first read determines the state that is copied
        require_space(target.parent, _database_size(source))
        copy = apsw.Connection(str(target))
        restrict_to_owner(target)
        try:
            copy.execute("pragma synchronous=off").fetchall()  # flushed once at the end
            _copy(copy, source, lambda: None)
            copy.execute("pragma journal_mode=delete").fetchall()  # leaves no other files
        except apsw.FullError as error:  # SQLite's own text is "not an error"
            raise OSError(errno.ENOSPC, f"the disk of {target.parent} is full") from error
        finally:
            copy.close()
    finally:
        source.close()
    with target.open("rb") as file:
        os.fsync(file.fileno())
    return position


def open_snapshot(path: Path) -> apsw.Connection:
    """Open a copy for reading. Raises SnapshotRejected if it is not an intact state database."""
    flags = apsw.SQLITE_OPEN_READONLY | apsw.SQLITE_OPEN_URI
    try:
        # Immutable: SQLite creates no locks and no other files.
        db = apsw.Connection(f"{path.absolute().as_uri()}?immutable=1", flags=flags)
        problems = [str(row[0]) for row in db.execute("pragma quick_check(1)")]
        applied_position(db)
    except apsw.Error as error:
        raise SnapshotRejected(f"it is not a girginosvm database: {type(error).__name__}: {error}") from error
    if problems != ["ok"]:
        db.close()
        raise SnapshotRejected(f"it is damaged: {problems[0]}")
    return db


def restore_from(db: apsw.Connection, source: apsw.Connection) -> None:
    """Replace the content of ``db`` by that of ``source``, in one durable transaction."""
    db.execute("pragma synchronous=full")
    try:
        _copy(db, source, lambda: failpoint("machine.install:pages"))
    finally:
        db.execute("pragma synchronous=normal")


def _copy(target: apsw.Connection, source: apsw.Connection, after_step: Callable[[], None]) -> None:
    with target.backup("main", source, "main") as backup:
        while not backup.done:
            backup.step(_PAGES_PER_STEP)
            after_step()
