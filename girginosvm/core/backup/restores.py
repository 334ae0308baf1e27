"""The job that writes the disks of a backup into new volumes."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.jobs import Job


class TargetDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A volume that reads as zeros, and name and size of the disk in the backup that it gets. It may be larger."""

    name: str
    path: str
    format: str
    size_bytes: int


class RestoreDisks(Job[dict[str, bytes]], frozen=True, kw_only=True):
    """Writes and flushes ``disks``. The result has the content of those ``files`` that the backup has.

    With ``only_zeros`` the data is left out. qcow2 files get marks for the zeros, so that no backing file is asked.
    The chunks in the packs ``suspects`` are read before all others, so that known damage costs no hours.
    """

    function = "restore.restore_disks"

    repository: RepositorySpec
    snapshot: str
    disks: tuple[TargetDisk, ...]
    files: tuple[str, ...]
    only_zeros: bool = False
    suspects: tuple[str, ...] = ()
