"""The job of a backup or restore in a process of its own, as in a worker, so that its usage can be measured.

Like a worker, it imports no modules of other jobs.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from collections.abc import Iterator

import msgspec

from girginosvm.core.backup.destinations import DestinationSpec, RepositorySpec
from girginosvm.core.backup.disks import DiskSource
from girginosvm.core.backup.exports import ExportedDisk, NbdExport
from girginosvm.core.backup.vm_jobs import WriteBackup
from girginosvm.daemon.worker.jobs import vm_backups
from girginosvm.hypervisor.backup.reader import open_disk

DISK = "disk0.raw"


def back_up(repository: RepositorySpec, size_bytes: int, parent: str, socket: str, changes: str) -> None:
    """Print the ID of the snapshot. ``changes`` stands for the dirty bitmap, which a raw file cannot keep."""

    @contextlib.contextmanager
    def open_with_changes(exported: ExportedDisk) -> Iterator[DiskSource]:
        with open_disk(exported) as source:
            source.changed_ranges = lambda: json.loads(changes)
            yield source

    vm_backups.open_disk = open_with_changes
    disks = {DISK: ExportedDisk(name=DISK, size_bytes=size_bytes, source=NbdExport(socket=socket, name=""))}
    job = WriteBackup(repository=repository, backup="b", vm_name="web", disks=disks, files={}, parent=parent or None)
    print(vm_backups.write_backup(job, lambda *_: None).snapshot)


def back_up_export(repository: RepositorySpec, _size_bytes: int, parent: str, exported: str) -> None:
    """Print the ID of the snapshot of a disk that a real QEMU exports."""
    disks = {DISK: msgspec.json.decode(exported, type=ExportedDisk)}
    job = WriteBackup(repository=repository, backup="b", vm_name="web", disks=disks, files={}, parent=parent or None)
    print(vm_backups.write_backup(job, lambda *_: None).snapshot)


def restore(repository: RepositorySpec, size_bytes: int, snapshot: str, path: str, disk_format: str) -> None:
    from girginosvm.core.backup.restores import RestoreDisks, TargetDisk
    from girginosvm.daemon.worker.jobs import restore as restore_job

    disk = TargetDisk(name=DISK, path=path, format=disk_format, size_bytes=size_bytes)
    job = RestoreDisks(repository=repository, snapshot=snapshot, disks=(disk,), files=())
    restore_job.restore_disks(job, lambda *_: None)


def copy(repository: RepositorySpec, size_bytes: int, snapshot: str, directory: str) -> None:
    """Print the ID of the snapshot in the second directory."""
    from girginosvm.core.backup.copy_jobs import CopyBackup
    from girginosvm.daemon.worker.jobs import copies

    second = DestinationSpec(id="", name="second", kind="local", path=directory)
    target = RepositorySpec(second, repository.path, repository.password)
    print(copies.copy_backup(CopyBackup(source=repository, target=target, snapshot=snapshot), lambda *_: None).snapshot)


def main(step: str, directory: str, size_bytes: str, *arguments: str) -> None:
    destination = DestinationSpec(id="", name="bench", kind="local", path=directory)
    repository = RepositorySpec(destination, "repository", os.environ["RESTIC_PASSWORD"])
    steps = {"backup": back_up, "export": back_up_export, "restore": restore, "copy": copy}
    steps[step](repository, int(size_bytes), *arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
