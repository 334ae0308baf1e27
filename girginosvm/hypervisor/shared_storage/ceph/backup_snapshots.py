"""Operations on the snapshots that disks keep between backups (docs/adr/0157-changes-from-storage-snapshots.md).

Two snapshots are compared by what the OSDs know about each object. The object map would be faster, but a rollback
brings back an old one, which calls objects unchanged that the rollback has changed.
"""

from __future__ import annotations

import contextlib
from typing import Final

from girginosvm.core.backup.disks import coarsened
from girginosvm.core.backup.exports import BITMAP_GRANULARITY_BYTES
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.shared_storage.ceph import images
from girginosvm.hypervisor.shared_storage.ceph.session import Session, in_parallel, operation

_PREFIX: Final = "girginosvm-backup-"


@operation
def create(ceph: Session, name: str, snapshot: str) -> tuple[int, int]:
    """Create a snapshot, and return its number and size. A client that has the lock first writes out its cache."""
    with images.turn(name), images.disk(ceph, name, is_writable=True) as image:
        if not image.has_exclusive_lock():  # a client could still write into the snapshot
            raise HostError("snapshot-unsupported", "the Ceph image lacks the feature exclusive-lock")
        image.create_snapshot_at_once(_PREFIX + snapshot)
        return image.snapshot_numbers()[_PREFIX + snapshot], image.size()


@operation
def differences(
    ceph: Session, name: str, older: tuple[str, int], newer: tuple[str, int], offset: int, length: int
) -> list[tuple[int, int]] | None:
    """Return where a part of a disk differs between two snapshots, each given by name and number; None without them."""
    numbers = {_PREFIX + snapshot: number for snapshot, number in (older, newer)}
    with images.disk(ceph, name) as image:
        if not numbers.items() <= image.snapshot_numbers().items():
            return None
        shapes = set()
        for snapshot in numbers:
            image.call("rbd_snap_set", snapshot)
            shapes.add((image.size(), image.linked_bytes()))
        if len(shapes) > 1:  # no object would show that the disk has lost a part of its parent
            raise HostError("volume-failed", "the disk was resized between them")
        changed = image.changes_since(_PREFIX + older[0], offset, length)
    with images.disk(ceph, name) as image:  # the OSDs forget a snapshot that is deleted meanwhile
        if not numbers.items() <= image.snapshot_numbers().items():
            return None
    return list(coarsened(changed, BITMAP_GRANULARITY_BYTES, offset + length))


@operation
def remove(ceph: Session, name: str, snapshot: str) -> None:
    """Delete a snapshot, if it exists."""
    with images.turn(name):
        images.remove_snapshots(ceph, name, _PREFIX + snapshot)


@operation
def survey(ceph: Session, names: list[str]) -> dict[str, list[str]]:
    """Return the snapshots of those disks that have any."""

    def snapshots_of(name: str) -> list[str]:
        with contextlib.suppress(HostError), images.disk(ceph, name) as image:  # it is missing, or not ours
            return [each.removeprefix(_PREFIX) for each in image.snapshots() if each.startswith(_PREFIX)]
        return []

    return {name: found for name, found in zip(names, in_parallel(snapshots_of, names), strict=True) if found}


@operation
def read_notes(ceph: Session, name: str) -> str:
    """Return the notes about the snapshots of a disk."""
    with images.disk(ceph, name) as image:
        return image.metadata(images.BACKUP_NOTES)


@operation
def write_notes(ceph: Session, name: str, notes: str) -> None:
    """Replace the notes about the snapshots of a disk."""
    with images.turn(name), images.disk(ceph, name, is_writable=True) as image:
        image.set_metadata(images.BACKUP_NOTES, notes)
