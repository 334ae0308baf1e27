"""Removes the files of deleted backups whose time has passed."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.backup.center_backup import service as center_backups
from girginosvm.features.backup.center_backup.records import StoredBackup as StoredArchive
from girginosvm.features.backup.deleted import service
from girginosvm.features.backup.deleted.records import DeletedRow, is_being_purged
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup import service as vm_backups
from girginosvm.features.backup.vm_backup.places import is_listed_twice
from girginosvm.features.backup.vm_backup.records import get_backup
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

RETRY_MS: Final = 6 * 3_600_000
_DUE_SQL: Final = """SELECT * FROM deleted_backup WHERE purge_at_ms > 0 AND purge_at_ms <= ?
ORDER BY purge_at_ms, id LIMIT 20"""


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
        due = [] if is_paused(tx) else tx.load(DeletedRow, _DUE_SQL, (tx.log_time_ms,))
        for row in due:
            may_delete = get_destination(tx, row.destination).settings.may_delete
            again_ms = tx.log_time_ms + RETRY_MS if may_delete else 0
            tx.execute("UPDATE deleted_backup SET purge_at_ms = ? WHERE id = ?", (again_ms, row.id))
            if may_delete and not is_being_purged(tx, row.id):
                (_purge_backup if row.kind == "vm" else _purge_archive)(tx, row)
        return {"due": len(due)}


def _purge_backup(tx: Tx, row: DeletedRow) -> None:
    if is_listed_twice(tx, row.backup):
        service.forget(tx, row.id)
        return
    tx.insert("vm_backup", **row.columns | {"project": ""})  # no customer sees it again
    vm_backups.start_deletion(tx, get_backup(tx, row.id))


def _purge_archive(tx: Tx, row: DeletedRow) -> None:
    """Two destinations can be the same place, and the other one may still list the archive."""
    location = get_destination(tx, row.destination).settings.location
    sql = "SELECT destination FROM center_backup WHERE name = ? AND destination <> '' ORDER BY id"
    if any(get_destination(tx, other).settings.location == location for other in tx.column(sql, (row.name,))):
        service.forget(tx, row.id)
        return
    tx.insert("center_backup", **row.columns)
    (archive,) = tx.load(StoredArchive, "SELECT * FROM center_backup WHERE id = ?", (row.id,))
    center_backups.start_deletion(tx, archive)
