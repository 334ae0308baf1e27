"""Serves the disks of a backup to a VM that is restored live."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from girginosvm.backup.read_ahead import ReadAhead
from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.backup.live_restores import DataMap, ServeDisks
from girginosvm.hypervisor.backup.nbd_server import NbdServer

# QEMU cannot be paused, reset or shut down while a read is pending. So a read fails soon, which pauses the guest.
_RETRY_S: Final = 10
_THREADS: Final = 16


def serve_disks(job: ServeDisks, progress: ReportProgress) -> Iterator[dict[str, DataMap]]:
    """See ``ServeDisks``."""
    with (
        open_destination(job.repository.destination, retry_s=_RETRY_S) as destination,
        contextlib.ExitStack() as opened,
    ):
        repository = Repository.open(destination.repository(job.repository.path), job.repository.password)
        disks = {
            export: opened.enter_context(repository.open_disk(job.snapshot, name))
            for export, name in job.exports.items()
        }
        threads = ThreadPoolExecutor(_THREADS)
        opened.callback(threads.shutdown, wait=False, cancel_futures=True)
        server = NbdServer({export: ReadAhead(disk, disk.chunk_bytes, threads) for export, disk in disks.items()})
        with server.listen(Path(job.socket)):
            yield {export: DataMap.of(disk.size_bytes, disk.data_ranges()) for export, disk in disks.items()}
            server.raise_first_failure()
