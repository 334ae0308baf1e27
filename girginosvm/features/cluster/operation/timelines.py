"""Where the operations of some objects are, for lists that must not read all operations."""

from __future__ import annotations

from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.visibility.timeline import Strand, Timeline, from_the_start


def of_owners(db: Database, owners: str) -> Timeline:
    """Return the timeline of some keys of ``operation_key``, or none until that table has all operations."""
    if not db.one("SELECT 1 FROM backfill WHERE step = 'operation.6' AND is_done"):
        return ()
    return (Strand(owners, "operation_key", "key", "created_index"),)


def of_running(db: Database) -> Timeline:
    """Return the timeline of the operations that have not ended, or none like ``of_owners``."""
    return of_owners(db, from_the_start("SELECT 'running' AS id"))


def of_list(reader: Reader, wanted: dict[str, str]) -> Timeline:
    """Return the timeline for a list whose filter asks for these values, or none if all may belong to it."""
    if wanted.get("state") == "running":
        return of_running(reader)
    if wanted.get("noun") == "batch":
        keys = "SELECT 'batch' AS id"
    elif reader.row_filter is not None:
        keys = reader.row_filter.history_owners
    else:
        return ()
    return of_owners(reader, from_the_start(keys))
