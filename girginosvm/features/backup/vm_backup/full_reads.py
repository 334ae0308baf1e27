"""Says why a backup has read all data of a disk. ``docs/backups/backups.md`` explains each sentence."""

from __future__ import annotations

from typing import Final

from girginosvm.core.backup.exports import Export, ExportSpec
from girginosvm.core.backup.vm_jobs import WrittenBackup
from girginosvm.core.storage.disks import is_drbd_device

_FIRST: Final = "the repository has no earlier backup to build on"
_REPLICATED: Final = "the disk is replicated, and its VM was off, restarted or moved since the previous backup"
_NO_LIST: Final = "the node has no list of the changes since the previous backup"
_UNFIT: Final = "the previous backup is incomplete at the destination, or contradicts the list of changes"


def full_read_reason(spec: ExportSpec, export: Export, written: WrittenBackup) -> str:
    """Return the reason for the largest disk that was read completely; an empty text if there is none."""
    if spec.previous_backup is None:
        return _FIRST
    unlisted = [disk for disk in export.disks if not disk.is_incremental]
    if not unlisted:
        return _UNFIT if written.has_read_all else ""
    disk = max(unlisted, key=lambda each: each.size_bytes)
    return disk.snapshot_problem or (_REPLICATED if is_drbd_device(spec.disks[disk.name].path) else _NO_LIST)
