"""One backup or restore in a process of its own, as in a worker, so that its time and memory can be measured."""

from __future__ import annotations

import json
import os
import sys

from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.destinations import DestinationSpec
from girginosvm.core.backup.exports import ExportedDisk, NbdExport
from girginosvm.hypervisor.backup.reader import open_disk

DISK = "disk0.raw"


def back_up(repository: Repository, socket: str, size_bytes: str, changes: str) -> None:
    """``changes`` stands for the dirty bitmap, which qemu-nbd cannot keep for a raw file."""
    parent = next((snapshot.id for snapshot in reversed(repository.snapshots())), None)
    exported = ExportedDisk(name=DISK, size_bytes=int(size_bytes), source=NbdExport(socket=socket, name=""))
    with open_disk(exported) as source:
        source.changed_ranges = lambda: json.loads(changes)
        repository.write_snapshot({DISK: source}, {}, parent)


def restore(repository: Repository, path: str) -> None:
    with repository.open_disk(repository.snapshots()[-1].id, DISK) as disk, open(path, "wb") as file:
        file.truncate(disk.size_bytes)
        disk.copy(lambda offset, data: os.pwrite(file.fileno(), data, offset))


def main(step: str, directory: str, *arguments: str) -> None:
    with open_destination(DestinationSpec(id="", name="bench", kind="local", path=directory)) as destination:
        store = destination.repository("repository")
        repository = Repository.open(store, os.environ["RESTIC_PASSWORD"], create=step == "backup")
        (back_up if step == "backup" else restore)(repository, *arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
