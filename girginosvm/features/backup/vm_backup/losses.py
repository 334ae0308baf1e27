"""What follows when a destination turns out to lack backups, whichever job has noticed it."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.backup.check.records import schedule_of, site_of
from girginosvm.features.backup.check.service import store_schedule
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.backup.deleted.records import find_deleted, is_being_purged
from girginosvm.features.backup.destination.service import may_delete
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_backup.service import LOST_DATA, NOT_FOUND, mark_damaged, user_of
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.shared.restore_pause import restored_at_index
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_LOSSES: Final = 100  # of each kind in one report
Outcome = Literal["removed", "marked", "unchanged"]
_HAS_SUCCESSOR: Final = """SELECT 1 FROM vm_backup WHERE vm = ? AND taken_at_ms > ? AND +destination = ?
AND damage = '' LIMIT 1"""


def make_check_due(tx: Tx, backup: StoredBackup) -> None:
    """Let the weekly check of a backup's repository begin as soon as a node is free for it."""
    site = site_of(tx, backup)
    schedule = schedule_of(tx, site)
    store_schedule(tx, site, replace(schedule, due_at_ms=min(schedule.due_at_ms, tx.log_time_ms)))


def record_absence(tx: Tx, destination: str, backup: str) -> Outcome:
    """Record that a scan has not found a listed or deleted backup. Of one VM, the newest has to come first.

    Running work needs its row. A protection and a policy are only in the row, and have to outlast an empty share.
    """
    row = find_backup(tx, backup)
    if row is None:
        _forget_deleted(tx, destination, backup)
    if row is None or row.destination != destination or row.deleter:
        return "unchanged"
    if row.protected or user_of(tx, backup) or (row.follows_policy and not _has_expired_since_archive(tx, row)):
        return mark_missing(tx, destination, backup)
    deleted.hold_key(tx, row.key)
    tx.execute("DELETE FROM vm_backup WHERE id = ?", (backup,))
    return "removed"


def mark_missing(tx: Tx, destination: str, backup: str) -> Outcome:
    """Keep a backup that a scan has not found in the list, as damaged until a later scan finds it."""
    row = find_backup(tx, backup)
    if row is None or row.destination != destination or row.deleter or row.damage:
        return "unchanged"
    mark_damaged(tx, (backup,), NOT_FOUND)
    return "marked"


@since(level=4, before=lambda *_: False)
def _has_expired_since_archive(db: Database, backup: StoredBackup) -> bool:
    """Whether the policy of a backup can have deleted it after the archive from which the center was restored.

    A policy deletes only when there is a newer backup, or the VM was deleted.
    """
    if backup.created_index > restored_at_index(db):
        return False
    return bool(backup.vm_deleted_at_ms or db.one(_HAS_SUCCESSOR, (backup.vm, backup.taken_at_ms, backup.destination)))


def _forget_deleted(tx: Tx, destination: str, backup: str) -> None:
    row = find_deleted(tx, backup)
    if row is not None and row.destination == destination and not is_being_purged(tx, backup):
        deleted.hold_key(tx, row.backup.key)
        deleted.forget(tx, backup)


@action(
    "POST /v1/backup-destinations/{destination}/losses",
    permission="vmbackup.report",
    summary="Report backups that a repository lacks",
    audit="report lost backups at destination {destination}",
    response=dict[str, str],
    levels=(4,),
)
class ReportLostBackups(Command, frozen=True, kw_only=True):
    """Sent by a node that has written to the repository. It makes the check of the repository due."""

    destination: Annotated[str, field("ID of the destination.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    missing: Annotated[tuple[str, ...], field("IDs of backups that are gone.", max_length=MAX_LOSSES)] = ()
    incomplete: Annotated[tuple[str, ...], field("IDs of backups that lack data.", max_length=MAX_LOSSES)] = ()
    suspect: Annotated[str, field("ID of a backup in the repository, if that has lost files.", max_length=64)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        require_own_node(tx, self.node)
        # Where nothing can be repaired, every later backup would find the same files missing.
        if (row := find_backup(tx, self.suspect)) and may_delete(tx, row.destination):
            make_check_due(tx, row)
        for backup in (*self.missing, *self.incomplete):
            row = find_backup(tx, backup)
            if row is None:
                if backup in self.missing:
                    _forget_deleted(tx, self.destination, backup)
            elif backup in self.missing and row.follows_policy and _has_expired_since_archive(tx, row):
                record_absence(tx, self.destination, backup)
            elif row.destination == self.destination and not row.deleter:
                mark_damaged(tx, (backup,), LOST_DATA)
                make_check_due(tx, row)
        return {"destination": self.destination}
