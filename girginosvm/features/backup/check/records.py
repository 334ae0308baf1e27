"""The rows of the verification of backups as records, and the functions that load them."""

from __future__ import annotations

from typing import Final, Literal, NamedTuple

from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_in
from girginosvm.state.records import Database, Record

# Backups and restores continue while a repository is read, and wait while it is repaired or pruned.
Stage = Literal["waiting", "reading", "repairing", "pruning"]

WEEK_MS: Final = 7 * 24 * 3600 * 1000
_IS_SITE: Final = "destination = ? AND repository = ? AND place = ?"


class Site(NamedTuple):
    """Where a repository is. See ``schema`` for ``place``."""

    destination: str
    repository: str
    place: str


class BackupCheck(Record, frozen=True, kw_only=True):
    """A check of a repository that has not ended."""

    operation: str
    created_index: int
    destination: str
    repository: str
    place: str
    node: str
    backup: str  # the one that a user has named, or else the newest; it cannot be deleted meanwhile
    is_weekly: bool
    part: int  # of the data that is read
    stage: Stage = "waiting"
    attempts: int = 0

    @property
    def site(self) -> Site:
        return Site(self.destination, self.repository, self.place)


class Schedule(Record, frozen=True, kw_only=True):
    """The next weekly check of a repository."""

    due_at_ms: int
    part: int = 1
    round_index: int = 0  # backups up to this log index existed at the first part, so all parts together verify them
    failed: bool = False  # the last check could not be completed
    needs_repair: bool = False  # damage was found and is still there, so new backups can inherit it


def site_of(db: Database, backup: StoredBackup) -> Site:
    place = backup.node if get_destination(db, backup.destination).is_on_own_disk else ""
    return Site(backup.destination, backup.repository, place)


def backups_at(db: Database, site: Site) -> list[StoredBackup]:
    """Return the backups in a repository that are not being deleted, the oldest first."""
    backups = backups_in(db, site.destination, site.repository)
    return [backup for backup in backups if site.place in ("", backup.node) and not backup.deleter]


def find_check(db: Database, operation: str) -> BackupCheck | None:
    return db.load_one(BackupCheck, "SELECT * FROM backup_check WHERE operation = ?", (operation,))


def check_at(db: Database, site: Site) -> BackupCheck | None:
    return db.load_one(BackupCheck, f"SELECT * FROM backup_check WHERE {_IS_SITE}", site)


def schedule_of(db: Database, site: Site) -> Schedule:
    """The first check is due a week after the oldest backup."""
    if stored := db.load_one(Schedule, f"SELECT * FROM repository_schedule WHERE {_IS_SITE}", site):
        return stored
    return Schedule(due_at_ms=min((backup.taken_at_ms for backup in backups_at(db, site)), default=0) + WEEK_MS)


def vms_with_damage(db: Database) -> tuple[str, ...]:
    """Return the names of the first VMs that have damaged backups."""
    return tuple(db.column("SELECT DISTINCT vm_name FROM vm_backup WHERE damage <> '' ORDER BY vm_name LIMIT 20"))


def vms_with_failed_checks(db: Database) -> tuple[str, ...]:
    """Return the names of the first VMs with a repository whose last check could not be completed."""
    sql = "SELECT DISTINCT vm_name FROM repository_schedule JOIN vm_backup USING (destination, repository) WHERE failed"
    return tuple(db.column(f"{sql} ORDER BY vm_name LIMIT 20"))
