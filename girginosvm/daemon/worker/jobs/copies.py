"""Copies backups of VMs and archives of the center to a second destination."""

from __future__ import annotations

import contextlib
import filecmp
import hashlib
import secrets
import time
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.backup.archive.archive import archive_damaged, check_checksum
from girginosvm.backup.restic.errors import same_place
from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import Destination, open_destination
from girginosvm.backup.stores.files import TEST_DIRECTORY
from girginosvm.core.backup.archives import destination_directory
from girginosvm.core.backup.copy_jobs import CopyArchive, CopyBackup
from girginosvm.core.backup.destinations import DestinationSpec, FileMissing
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.backup.vm_jobs import WrittenBackup
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.worker.jobs.vm_backups import describe_written

_RETRY_S: Final = 120  # a copy that fails keeps what it has sent, and the copies of other VMs wait for their turn
_BATCH_S: Final = 20  # then a worker begins no further backup, so that those that are complete get listed


def copy_backup(job: CopyBackup, progress: ReportProgress) -> WrittenBackup:
    """See ``CopyBackup``."""
    until_s = time.monotonic() + _BATCH_S
    with (
        open_destination(job.source.destination, retry_s=_RETRY_S) as first,
        open_destination(job.target.destination, job.bandwidth_bytes_s, _RETRY_S) as second,
    ):
        source = Repository.open(first.repository(job.source.path), job.source.password)
        target = Repository.open(second.repository(job.target.path), job.target.password, create=True)
        first_copy = target.copy_snapshot(source, job.snapshot, progress, job.earlier.get(job.snapshot))
        later = []
        with contextlib.suppress(HostError):  # the next job begins with that backup, and reports its error
            for snapshot in job.later:
                if time.monotonic() > until_s:
                    break
                summary = target.copy_snapshot(source, snapshot, progress, job.earlier.get(snapshot))
                later.append(WrittenBackup(summary.snapshot_id, summary.read_bytes, summary.sent_bytes))
        return replace(describe_written(target, first_copy), later=tuple(later))


def copy_archive(job: CopyArchive, progress: ReportProgress) -> None:
    """See ``CopyArchive``."""
    path = f"{destination_directory(job.cluster)}/{job.name}"
    file, read_back = Path(job.scratch, job.name), Path(job.scratch, "read-back")
    with open_destination(job.source, retry_s=_RETRY_S) as first:
        first.download(path, file)
    check_checksum(file, job.name)
    with open_destination(job.target, job.bandwidth_bytes_s, _RETRY_S) as second:
        if _download_intact(second, path, read_back, job.name):
            _require_other_place(job.source, second)
        elif not job.target.may_delete and second.has_file(path):  # its refusal would end all other copies, too
            why = phrase("destination {name} has a damaged file of that name, and is append-only", name=job.target.name)
            raise archive_damaged(job.name, why)
        else:
            second.upload(path, file)
            second.download(path, read_back)
    if not filecmp.cmp(file, read_back, shallow=False):
        raise archive_damaged(job.name, phrase("what was read back differs from what was written"))


def _require_other_place(source: DestinationSpec, target: Destination) -> None:
    """Refuse one place under two spellings, where deleting the copy would delete the original.

    The file that shows this is named like a lock, since an append-only destination lets no other be deleted.
    """
    data = secrets.token_bytes(32)
    directory, name = f"{TEST_DIRECTORY}/locks", hashlib.sha256(data).hexdigest()
    target.write(f"{directory}/{name}", data)
    try:
        with open_destination(source, retry_s=_RETRY_S) as first:
            if name in first.list_files(directory):
                raise same_place()
    finally:
        target.delete(f"{directory}/{name}")


def _download_intact(destination: Destination, path: str, file: Path, name: str) -> bool:
    """Return whether the destination has an intact archive. That is never replaced: the source may be forged."""
    try:
        destination.download(path, file)
    except FileMissing:
        return False
    try:
        check_checksum(file, name)
    except Problem:
        return False
    return True
