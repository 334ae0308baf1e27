"""Says which backups and pools a live restore can use."""

from __future__ import annotations

from collections.abc import Iterable

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.storage.pool.records import Pool


def require_possible(backup: StoredBackup, pools: Iterable[Pool]) -> None:
    """Raise the reason if a live restore could not begin, or could never end."""
    if backup.damage:
        detail = phrase("the backup was found damaged: {reason}", reason=backup.damage)
        raise Conflict("live-restore-refused", detail, hint=phrase("leave out --live"))
    for pool in pools:
        if not (pool.kind.holds_files and pool.kind.has_linked_clones):
            raise Conflict(
                "live-restore-refused",
                phrase("a live restore needs qcow2 files, which storage pool {name} cannot have", name=pool.name),
                hint=phrase("choose a directory with --pool, or leave out --live"),
            )
