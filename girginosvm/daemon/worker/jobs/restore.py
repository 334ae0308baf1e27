"""Writes the disks of a backup into new volumes."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final

from girginosvm.backup.restic import errors
from girginosvm.backup.restic.reader import StoredDisk
from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.backup.restores import RestoreDisks, TargetDisk
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.backup.writer import mark_zeros, open_for_writing

# A user waits for the answer, and no work is lost yet. Later, an absent destination gets the usual time to return.
_FIRST_CONTACT_S: Final = 30


def restore_disks(job: RestoreDisks, progress: ReportProgress) -> dict[str, bytes]:
    """See ``RestoreDisks``. The small files are read first, so that damage in them costs no hours."""
    with open_destination(job.repository.destination, retry_s=_FIRST_CONTACT_S) as destination:
        destination.repository(job.repository.path).list("keys")
    with open_destination(job.repository.destination) as destination, contextlib.ExitStack() as opened:
        repository = Repository.open(destination.repository(job.repository.path), job.repository.password)
        present = repository.list_files(job.snapshot)
        files = {name: repository.read_file(job.snapshot, name) for name in job.files if name in present}
        sources = {disk: opened.enter_context(repository.open_disk(job.snapshot, disk.name)) for disk in job.disks}
        for disk, source in sources.items():
            if source.size_bytes != disk.size_bytes:
                raise errors.entry_missing(disk.name)
            source.read_packs(job.suspects)
            if job.only_zeros:
                source.require_chunks()
                mark_zeros(disk, source.zero_ranges())
        if not job.only_zeros:
            _copy(sources, progress)
        elif repository.find_incomplete([job.snapshot]):  # once the guest runs, no other backup can take its place
            raise errors.damaged(phrase("data that it needs is missing at the destination"))
    return files


def _copy(sources: dict[TargetDisk, StoredDisk], progress: ReportProgress) -> None:
    """Progress counts the bytes that are not zeros, since only those are written."""
    data_bytes = {disk: sum(length for _, length in source.data_ranges()) for disk, source in sources.items()}
    total_bytes, earlier_bytes = sum(data_bytes.values()), 0

    def report(before_bytes: int, done_bytes: int, _: int) -> None:
        progress(before_bytes + done_bytes, total_bytes)

    for disk, source in sources.items():
        with open_for_writing(disk) as write:
            source.copy(write, partial(report, earlier_bytes))
        earlier_bytes += data_bytes[disk]
