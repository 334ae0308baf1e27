"""The jobs that copy backups and archives from one destination to another."""

from __future__ import annotations

from girginosvm.core.backup.destinations import DestinationSpec, RepositorySpec
from girginosvm.core.backup.jobs import Job
from girginosvm.core.backup.vm_jobs import WrittenBackup


class CopyBackup(Job[WrittenBackup], frozen=True, kw_only=True):
    """Gives the target a snapshot with the same content. It can be repeated, and sends only what the target lacks.

    The worker continues with the snapshots in ``later`` until one fails, or the copies should be listed. ``later`` of
    the result has those that are complete. ``earlier`` has the listed copies at the target, by their originals.
    """

    function = "copies.copy_backup"

    source: RepositorySpec
    target: RepositorySpec
    snapshot: str
    later: tuple[str, ...] = ()
    earlier: dict[str, str] = {}
    bandwidth_bytes_s: int = 0


class CopyArchive(Job[None], frozen=True, kw_only=True):
    """Copies an archive of the center through the directory ``scratch``, and reads it back."""

    function = "copies.copy_archive"

    source: DestinationSpec
    target: DestinationSpec
    cluster: str
    name: str
    scratch: str
    bandwidth_bytes_s: int = 0
