"""Remembers from which backup of another cluster a VM has its data, to tell when that cluster has newer ones."""

from __future__ import annotations

from girginosvm.features.backup.cluster_restore.lines import own_cluster
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class Origin(Record, frozen=True, kw_only=True):
    """``taken_at_ms`` is the time of the backup, and ``restored_at_ms`` that of its restore here.

    ``is_created``: the VM did not exist here before. ``has_run``: it was started here since the restore.
    """

    taken_at_ms: int
    restored_at_ms: int
    is_created: bool
    has_run: bool


def find_origin(db: Database, vm: str) -> Origin | None:
    """Return the row of a VM, or None if no backup of another cluster was restored into it."""
    return db.load_one(Origin, "SELECT * FROM vm_origin WHERE vm = ?", (vm,))


@since(level=5)
def record_origin(tx: Tx, backup: StoredBackup | None, *, is_created: bool) -> None:
    """Record that the VM of a backup has got the data of that backup, if another cluster has made it."""
    if backup is not None and backup.cluster != own_cluster(tx):
        tx.execute(
            "INSERT INTO vm_origin VALUES (?1, ?2, ?3, ?4, 0) "
            "ON CONFLICT DO UPDATE SET taken_at_ms = ?2, restored_at_ms = ?3, has_run = 0",
            (backup.vm, backup.taken_at_ms, tx.log_time_ms, is_created),
        )
