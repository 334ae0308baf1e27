"""The requests for copies as records, and the search for what each still has to copy."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final, Literal

import msgspec

from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.center_backup.records import select_backups
from girginosvm.features.backup.check.generations import choose_repository
from girginosvm.features.backup.deleted.records import deleted_places
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup.places import original_of, other_places
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_in
from girginosvm.features.backup.vm_backup.service import needed_node
from girginosvm.features.cluster.node.records import find_node
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.versions import since

Scope = Literal["all", "vm", "center"]
MAX_LATER: Final = 50

# A policy copies only what is newer than its newest copy: the older backups may have left the copies by retention.
# A copy that is listed as damaged is always made again.
# A copy with a date after the time of the log is from a wrong clock, and does not count as the newest.
# The plus signs keep SQLite from searching all backups at the second destination.
_LACKING_BACKUP: Final = """SELECT * FROM vm_backup b WHERE {rows} AND (repository, taken_at_ms, id) > (?5, ?6, ?7)
AND damage = '' AND deleter = '' AND ?3 IN ('', policy) AND ?4 IN ('', node)
AND ifnull(
  (SELECT min(c.damage <> '') FROM vm_backup c WHERE c.vm = b.vm AND c.taken_at_ms = b.taken_at_ms
    AND +c.destination = ?2),
  ?3 = '' OR NOT EXISTS (SELECT 1 FROM vm_backup c WHERE c.vm = b.vm AND c.taken_at_ms > b.taken_at_ms
    AND +c.destination = ?2 AND c.damage = '' AND c.policy = ?3 AND c.taken_at_ms <= ?8))
ORDER BY repository, taken_at_ms, id LIMIT 1"""
_LACKING_ARCHIVES: Final = """destination = ?1 AND state = 'ready' AND ?3 IN ('', policy) AND ?4 IN ('', node)
AND NOT EXISTS (SELECT 1 FROM center_backup c WHERE c.destination = ?2 AND (c.name = center_backup.name
  OR ?3 <> '' AND c.policy = ?3 AND c.taken_at_ms > center_backup.taken_at_ms
  AND c.taken_at_ms <= CAST(?5 AS INTEGER) AND center_backup.name NOT IN (SELECT value FROM json_each(?6))))"""
_REPOSITORIES: Final = "SELECT DISTINCT repository FROM vm_backup WHERE {rows} AND ?2 IN ('', policy) ORDER BY 1"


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


@since(level=5, before=lambda *_: [])
def later_backups(db: Reader, copy: Copy, first: StoredBackup, path: str) -> list[StoredBackup]:
    """Return the lacking backups that one worker can copy after this one, because they have the same repositories.

    A policy copies one at a time, since its retention follows each copy.
    """
    backups = [first]
    while not copy.policy and len(backups) <= MAX_LATER and (backup := next_backup(db, copy, backups[-1])):
        if (backup.repository, target_repository(db, copy, backup)) != (first.repository, path):
            break
        backups.append(backup)
    return backups[1:]


def lacking_archives(db: Reader, copy: Copy, lost: Collection[str] = ()) -> list[StoredArchive]:
    """Return the archives of the center that the second destination lacks, the oldest first.

    ``lost`` has the names of those that were listed there. A policy copies them again, even beside newer ones.
    """
    if copy.scope == "vm":
        return []
    names = msgspec.json.encode(sorted(lost)).decode()
    return select_backups(db, _LACKING_ARCHIVES, *_selection(db, copy), str(db.log_time_ms), names)[::-1]


def listed_archives(db: Reader, copy: Copy) -> list[StoredArchive]:
    """Return the archives of a request that its node should see at the second destination."""
    if copy.scope == "vm":
        return []
    rows = select_backups(
        db, "destination = ? AND state = 'ready' AND ? IN ('', policy)", copy.destination, copy.policy
    )
    if get_destination(db, copy.destination).is_on_own_disk:
        return [row for row in rows if row.node == copy.node or find_node(db, row.node) is None]
    return rows


def listed_repositories(db: Reader, copy: Copy) -> list[str]:
    """Return the repositories at the second destination in which backups of a request are listed."""
    if copy.scope == "center":
        return []
    if copy.scope == "vm":
        return db.column(
            _REPOSITORIES.format(rows="vm = ?3 AND +destination = ?1"), (copy.destination, copy.policy, copy.vm)
        )
    return db.column(_REPOSITORIES.format(rows="destination = ?1"), (copy.destination, copy.policy))


def listed_copies(db: Reader, copy: Copy, repositories: list[str]) -> list[StoredBackup]:
    """Return the backups of a request that its node should see in these repositories, those of each oldest first."""
    rows = [row for path in repositories for row in backups_in(db, copy.destination, path)]
    return [
        row
        for row in rows
        if copy.policy in ("", row.policy) and not row.deleter and needed_node(db, row) in ("", copy.node)
    ]


def place_at(db: Database, backup: StoredBackup, destination: str) -> StoredBackup | None:
    """Return the further place that a backup has at a destination, or None."""
    return next((each for each in other_places(db, backup) if each.destination == destination), None)


@since(level=5, before=lambda db, copy, backup: backup.repository)
def target_repository(db: Database, copy: Copy, backup: StoredBackup) -> str:
    """Return the path of the repository at the second destination that gets the copy of a backup."""
    deleted = deleted_places(db, copy.destination, backup.vm, backup.taken_at_ms, original_of(db, backup.id))
    place = place_at(db, backup, copy.destination) or next((each.backup for each in deleted), None)
    former = place.repository if place and place.key == backup.key else ""
    return choose_repository(db, copy.destination, copy.node, backup.vm, backup.repository, former=former)


def _selection(db: Database, copy: Copy) -> tuple[str, str, str, str]:
    """In a directory on its own disk, a node has only what it has written itself."""
    node = copy.node if get_destination(db, copy.from_destination).is_on_own_disk else ""
    return copy.from_destination, copy.destination, copy.policy, node
