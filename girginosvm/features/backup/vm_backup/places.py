"""The places of a backup.

A backup has one row for each destination that has it, so that each place is checked, protected and deleted by itself.
The first row has the ID that ``vm.json`` names. Every further one has an ID of its own, and a row in ``backup_place``.
"""

from __future__ import annotations

from typing import Any, Final

from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# For the row ``b``: the ID that all places of its backup have in common.
ORIGINAL_SQL: Final = "ifnull((SELECT original FROM backup_place p WHERE p.id = b.id), b.id)"
# For the row ``b``: whether it is a further place of a backup whose first one is listed.
IS_FURTHER_SQL: Final = (
    "EXISTS (SELECT 1 FROM backup_place p CROSS JOIN vm_backup f ON f.id = p.original WHERE p.id = b.id)"
)
_ON_REQUEST: Final = (
    f"SELECT count(*) FROM vm_backup b WHERE vm = ?1 AND policy = '' AND NOT protected AND NOT {IS_FURTHER_SQL}"
)


def original_of(db: Database, backup: str) -> str:
    """Return the ID that ``vm.json`` of a listed or deleted backup has."""
    return db.value("SELECT original FROM backup_place WHERE id = ?", (backup,)) or backup


def first_index(db: Database, backup: StoredBackup) -> int:
    """Return the log index at which the first place of a backup was listed."""
    return db.value("SELECT first_index FROM backup_place WHERE id = ?", (backup.id,)) or backup.created_index


def find_places(db: Database, vm: str, taken_at_ms: int, original: str) -> list[StoredBackup]:
    """Return the listed places of a backup, the oldest row first."""
    sql = (
        f"SELECT * FROM vm_backup b WHERE vm = ? AND taken_at_ms = ? AND {ORIGINAL_SQL} = ? ORDER BY created_index, id"
    )
    return db.load(StoredBackup, sql, (vm, taken_at_ms, original))


def other_places(db: Database, backup: StoredBackup) -> list[StoredBackup]:
    """Return the other places of a backup that are not being deleted."""
    places = find_places(db, backup.vm, backup.taken_at_ms, original_of(db, backup.id))
    return [place for place in places if place.id != backup.id and not place.deleter]


def _count_of_all_owners(db: Database, vm: str) -> int:
    return db.value(_ON_REQUEST, (vm,)) or 0


@since(level=4, before=_count_of_all_owners)
def count_on_request(db: Database, vm: str) -> int:
    """Return how many unprotected backups of a VM no policy has made, without those of its former customers."""
    sql = f"""{_ON_REQUEST} AND (SELECT customer FROM project WHERE name = b.project)
      IS (SELECT customer FROM vm JOIN project p ON p.name = vm.project WHERE vm.id = ?1)"""
    return db.value(sql, (vm,)) or 0


def add_place(tx: Tx, original: str, index: int) -> str:
    """Return the ID for a further row of a backup, which the caller inserts. ``index``: see ``first_index``."""
    place = tx.new_id()
    tx.insert("backup_place", id=place, original=original, first_index=index)
    return place


def row_of(tx: Tx, backup: str) -> dict[str, Any]:
    """Return all columns of a place's row, or none."""
    return tx.one("SELECT * FROM vm_backup WHERE id = ?", (backup,)) or {}


def unlist(tx: Tx, backup: str) -> None:
    """Delete the row of a place. Its files are not touched."""
    tx.execute("DELETE FROM vm_backup WHERE id = ?", (backup,))


def relist(tx: Tx, row: dict[str, Any]) -> None:
    """Insert a row that ``row_of`` has returned."""
    tx.insert("vm_backup", **row)


def set_files(tx: Tx, backup: str, *, repository: str, snapshot: str, node: str) -> None:
    """Record where a node has written a listed place again."""
    sql = "UPDATE vm_backup SET repository = ?, snapshot = ?, node = ? WHERE id = ?"
    tx.execute(sql, (repository, snapshot, node, backup))


def have_same_files(db: Database, first: StoredBackup, second: StoredBackup) -> bool:
    """Whether two rows stand for the same files, because their destinations are the same place."""
    one, other = get_destination(db, first.destination), get_destination(db, second.destination)
    is_same_place = one.settings.location == other.settings.location
    return is_same_place and first.snapshot == second.snapshot and (first.node == second.node or not one.is_on_own_disk)
