"""The requests for copies as records, and the search for what each still has to copy."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.center_backup.records import select_backups
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record

Scope = Literal["all", "vm", "center"]

# A policy copies only what is newer than its newest copy: the older backups may have left the copies by retention.
# A copy with a date after the time of the log is from a wrong clock, and does not count as the newest.
# The plus signs keep SQLite from searching all backups at the second destination.
_LACKING_BACKUP: Final = """SELECT * FROM vm_backup b WHERE {rows} AND (repository, taken_at_ms, id) > (?5, ?6, ?7)
AND damage = '' AND deleter = '' AND ?3 IN ('', policy) AND ?4 IN ('', node)
AND NOT EXISTS (SELECT 1 FROM vm_backup c WHERE c.vm = b.vm AND c.taken_at_ms >= b.taken_at_ms AND +c.destination = ?2
  AND c.damage = '' AND (c.taken_at_ms = b.taken_at_ms OR ?3 <> '' AND c.policy = ?3 AND c.taken_at_ms <= ?8))
ORDER BY repository, taken_at_ms, id LIMIT 1"""
_LACKING_ARCHIVES: Final = """destination = ?1 AND state = 'ready' AND ?3 IN ('', policy) AND ?4 IN ('', node)
AND NOT EXISTS (SELECT 1 FROM center_backup c WHERE c.destination = ?2 AND (c.name = center_backup.name
  OR ?3 <> '' AND c.policy = ?3 AND c.taken_at_ms > center_backup.taken_at_ms
  AND c.taken_at_ms <= CAST(?5 AS INTEGER)))"""


class Copy(Record, frozen=True, kw_only=True):
    """A request to copy what ``destination`` lacks: everything, the backups of one VM, or the center's archives."""

    operation: str
    created_index: int
    subject: str  # of its operation
    node: str
    from_destination: str
    destination: str
    scope: Scope
    vm: str
    policy: str  # if it is not empty, only its backups are copied, and its retention for copies applies
    bandwidth_bytes_s: int
    copied: int = 0
    sequence: int = 0


def find_copy(db: Database, operation: str) -> Copy | None:
    """Return the request of an operation that has not ended, or None."""
    return db.load_one(Copy, "SELECT * FROM backup_copy WHERE operation = ?", (operation,))


def find_waiting(db: Database, columns: dict[str, str]) -> str:
    """Return the operation of a request that has these values and has not begun, or an empty text."""
    equal = " AND ".join(f"{column} = ?" for column in columns)
    sql = f"SELECT min(operation) FROM backup_copy WHERE NOT has_begun AND {equal}"
    return db.value(sql, tuple(columns.values())) or ""


def next_backup(db: Reader, copy: Copy, after: StoredBackup | None) -> StoredBackup | None:
    """Return the next intact backup that the second destination lacks. Those of a repository come oldest first."""
    if copy.scope == "center":
        return None
    position = (after.repository, after.taken_at_ms, after.id) if after else ("", 0, "")
    values = (*_selection(db, copy), *position, db.log_time_ms)
    if copy.scope == "vm":
        sql = _LACKING_BACKUP.format(rows="vm = ?9 AND +destination = ?1")
        return db.load_one(StoredBackup, sql, (*values, copy.vm))
    return db.load_one(StoredBackup, _LACKING_BACKUP.format(rows="destination = ?1 AND repository >= ?5"), values)


def lacking_archives(db: Reader, copy: Copy) -> list[StoredArchive]:
    """Return the archives of the center that the second destination lacks, the oldest first."""
    if copy.scope == "vm":
        return []
    return select_backups(db, _LACKING_ARCHIVES, *_selection(db, copy), str(db.log_time_ms))[::-1]


def _selection(db: Database, copy: Copy) -> tuple[str, str, str, str]:
    """In a directory on its own disk, a node has only what it has written itself."""
    node = copy.node if get_destination(db, copy.from_destination).is_on_own_disk else ""
    return copy.from_destination, copy.destination, copy.policy, node
