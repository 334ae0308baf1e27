"""Finds the backups that a policy deletes when a new one has arrived. The run and its forecast both ask here."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.center_backup.records import select_backups
from girginosvm.features.backup.policy import legacy
from girginosvm.features.backup.policy.records import Policy, Settings
from girginosvm.features.backup.policy.retention import Candidate, Dating, by_own_time, expired
from girginosvm.features.shared.restore_pause import restored_at_ms
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_DELETIONS: Final = 20  # in one entry
# A copy counts for its own day in UTC. Counting otherwise would delete copies that earlier releases have kept.
COPY_DATINGS: Final = (by_own_time,)

# A copy is spared like its original.
_OWN_BACKUPS: Final = """SELECT id, taken_at_ms, damage, protected, verified_at_ms FROM vm_backup b
INDEXED BY vm_backup_vm WHERE vm = ? AND policy = ? AND destination = ? AND deleter = '' AND created_index > ?
AND ifnull((SELECT first_index FROM backup_place p WHERE p.id = b.id), created_index) > ? ORDER BY taken_at_ms, id"""
_ARCHIVES: Final = "policy = ? AND destination = ? AND state = 'ready'"


@since(version=2, level=4, before=legacy.datings)
def datings_of(db: Reader | Tx, settings: Settings) -> list[Dating]:
    """Count a backup for the day on which its window opened: across midnight, two nights would share a day."""
    cron, zone = settings.times, settings.zone

    def by_window(taken_at_ms: int) -> int:
        return zone.local_ms(cron.opening_of_window(taken_at_ms, settings.window_ms))

    return [by_window] if settings.keep_utc_days is False else [by_window, by_own_time]


def own_vm_backups(db: Database, policy: Policy, vm: str) -> list[Candidate]:
    """Return the backups of a VM that the policy may delete at its destination, the oldest first."""
    rows = db.all(_OWN_BACKUPS, (vm, policy.name, policy.destination, policy.arrival_index, policy.spared_index))
    return [
        Candidate(
            row["id"], row["taken_at_ms"], bool(row["damage"]), bool(row["protected"]), bool(row["verified_at_ms"])
        )
        for row in rows
    ]


def own_archives(db: Database, policy: Policy) -> list[StoredArchive]:
    """Return the archives of the center that the policy may delete at its destination, the newest first."""
    index = max(policy.spared_index, policy.arrival_index)
    return select_backups(db, f"{_ARCHIVES} AND created_index > ?", policy.name, policy.destination, str(index))


def own_copied_archives(db: Database, copies: Policy, source: str, now_ms: int) -> list[StoredArchive]:
    """The same for the second destination of a policy. A copy is spared like its original at ``source``."""
    values = copies.name, source, str(copies.spared_index)
    spared = {row.name for row in select_backups(db, f"{_ARCHIVES} AND created_index <= ?", *values)}
    inherited_ms = restored_at_ms(db) if copies.inherited_index else 0
    return [
        row for row in own_archives(db, copies) if inherited_ms < row.taken_at_ms <= now_ms and row.name not in spared
    ]


def as_candidates(archives: Sequence[StoredArchive]) -> list[Candidate]:
    """Return archives as the retention sees them. No archive is read back, so none has to wait for that."""
    return [Candidate(row.id, row.taken_at_ms, is_verified=True) for row in archives]


def counted_from(policy: Policy, own: Sequence[Candidate], requested_ms: int, now_ms: int) -> str:
    """Return the backup of a VM from which the retention counts, after one that was requested at that time.

    With ``verify``, a backup that is not verified yet replaces none. Nor does one with a future date.
    """
    new = next((backup.id for backup in own if backup.taken_at_ms >= requested_ms), "")
    if not (new and policy.settings.verify):
        return new
    past = (backup for backup in reversed(own) if backup.taken_at_ms <= now_ms)
    return next((backup.id for backup in past if backup.is_verified and not backup.is_damaged), "")


def superfluous(
    policy: Policy, own: Sequence[Candidate], new: str, datings: Sequence[Dating], now_ms: int
) -> list[str]:
    """Return the IDs of all backups that the retention does not keep beside the new one, the oldest first."""
    settings = policy.settings
    return expired(own, settings.retention, new, datings, offset_ms=settings.zone.offset_ms(now_ms))
