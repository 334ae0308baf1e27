"""Removes the files of deleted backups whose time has passed."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.backup.center_backup import rows as archives
from girginosvm.features.backup.center_backup import service as center_backups
from girginosvm.features.backup.deleted import service
from girginosvm.features.backup.deleted.records import DeletedRow, is_being_purged, load_rules
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup import places
from girginosvm.features.backup.vm_backup import service as vm_backups
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.cluster.chore.runner import Chore, Findings, LookAgain
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

RETRY_MS: Final = 6 * 3_600_000
_DUE_SQL: Final = """SELECT * FROM deleted_backup WHERE purge_at_ms > 0 AND purge_at_ms <= ?
ORDER BY purge_at_ms, id LIMIT 20"""
_IS_COPYING: Final = "SELECT 1 FROM backup_copy WHERE repository = ? AND destination = ? AND has_begun LIMIT 1"
_DELETED_TWINS: Final = "SELECT * FROM deleted_backup WHERE vm = ? AND taken_at_ms = ? AND id <> ? ORDER BY id"
_ARCHIVE_TWINS: Final = """SELECT destination FROM center_backup WHERE name = ?1 AND destination <> ''
UNION SELECT destination FROM deleted_backup WHERE vm = '' AND name = ?1 AND id <> ?2 ORDER BY 1"""


def _due(db: Database, now_ms: int) -> list[DeletedRow]:
    return db.load(DeletedRow, _DUE_SQL, (now_ms,))


def _is_copying(db: Database, row: DeletedRow) -> bool:
    """A copy that finds its snapshot at the destination relies on it."""
    return bool(db.value(_IS_COPYING, (row.repository, row.destination)))


def next_purge_ms(db: Database) -> int | None:
    """Return the log time at which the next purge is due, or None if there is none."""
    at_ms: int | None = db.value("SELECT min(purge_at_ms) FROM deleted_backup WHERE purge_at_ms > 0")
    return None if at_ms is None or is_paused(db) else at_ms


@action(
    "POST /v1/deleted-backups/purge",
    permission="vmbackup.report",
    summary="Remove the files of deleted backups whose time has passed",
    audit="purge deleted backups",
    response=dict[str, int],
    levels=(4,),
)
class PurgeDeletedBackups(Command, frozen=True, kw_only=True):
    """It takes at most 20, by the time of the log. One that fails is tried again after six hours."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, int]:
        require_own_node(tx, self.node)
        due = [] if is_paused(tx) else _due(tx, tx.log_time_ms)
        for row in due:
            _purge(tx, row)
        return {"due": len(due)}


def _purge(tx: Tx, row: DeletedRow) -> None:
    """A destination that points elsewhere now starts the time again: the files there were never deleted."""
    settings = get_destination(tx, row.destination).settings
    has_moved = settings.location != row.location
    wait_ms = max(RETRY_MS, load_rules(tx).delay_ms(tx.log_time_ms) if has_moved else 0)
    again_ms = tx.log_time_ms + wait_ms if settings.may_delete else 0
    sql = "UPDATE deleted_backup SET purge_at_ms = ?, location = ? WHERE id = ?"
    tx.execute(sql, (again_ms, settings.location, row.id))
    if has_moved or not again_ms or is_being_purged(tx, row.id) or _is_copying(tx, row):
        return
    if _is_needed_by_another_row(tx, row):
        service.forget(tx, row.id)
    elif row.kind == "vm":
        places.relist(tx, row.columns | {"project": ""})  # no customer sees it again
        vm_backups.start_deletion(tx, get_backup(tx, row.id))
    else:
        center_backups.start_deletion(tx, archives.relist(tx, row.columns))


def _is_needed_by_another_row(db: Database, row: DeletedRow) -> bool:
    """Two destinations can be the same place. Its file then goes with the last listed or deleted row that has it."""
    if row.kind == "vm":
        others = db.load(DeletedRow, _DELETED_TWINS, (row.vm, row.taken_at_ms, row.id))
        twins = [other.backup for other in others] + places.other_places(db, row.backup)
        return any(places.have_same_files(db, row.backup, twin) for twin in twins)
    destinations = db.column(_ARCHIVE_TWINS, (row.name, row.id))
    return any(get_destination(db, other).settings.location == row.location for other in destinations)


def _due_purge(reader: Reader, node: str, now_ms: int) -> Findings:
    if (due_ms := next_purge_ms(reader)) is not None:
        yield PurgeDeletedBackups(node=node) if due_ms <= now_ms else LookAgain(due_ms - now_ms)


PURGE: Final = Chore(
    "backup_purge", on="cluster", tables=("deleted_backup", "cluster_restore"), every_s=600, due=_due_purge, repeat_s=1
)
