"""Operations on the images of disks.

A disk is built as a *scratch image*, and then renamed. It has a mark with its own name in its metadata, which a copy or
clone under another name does not match. Images without that mark are other people's, and are never changed.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator
from ctypes import c_size_t, c_uint64
from typing import Final
from weakref import WeakValueDictionary

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph import causes, librbd
from girginosvm.hypervisor.shared_storage.ceph.librados import call
from girginosvm.hypervisor.shared_storage.ceph.session import Session, in_parallel, operation

_WATCHER_POLL_S: Final = 0.25
_CLONE_SNAPSHOT: Final = "girginosvm-clone"
BACKUP_NOTES: Final = "girginosvm-backups"  # a key of the metadata
_turns: Final[WeakValueDictionary[str, threading.Lock]] = WeakValueDictionary()
_finding_turn: Final = threading.Lock()


def turn(name: str) -> threading.Lock:
    """Return the lock that keeps the work on the snapshots of backups apart from rewriting or deleting their disk."""
    with _finding_turn:
        return _turns.setdefault(name, threading.Lock())


def _mark(name: str) -> str:
    return f"girginosvm.{name}"


@contextlib.contextmanager
def disk(ceph: Session, name: str, *, is_writable: bool = False) -> Iterator[librbd.Image]:
    """Open a disk of ours. Raises HostError ``volume-lost``, or ``volume-failed`` for another image."""
    with contextlib.ExitStack() as stack:
        try:
            image = stack.enter_context(librbd.opened(ceph, name, is_writable=is_writable))
        except FileNotFoundError as error:
            detail = phrase("the Ceph pool {pool} has no disk {disk}", pool=ceph.pool, disk=name)
            raise HostError("volume-lost", detail) from error
        if not image.has_metadata(_mark(name)):
            detail = phrase("girginosvm did not create the Ceph image {disk}, and leaves it alone", disk=name)
            raise HostError("volume-failed", detail)
        yield image


@operation
def observe(ceph: Session, only: list[str] | None) -> list[tuple[str, int, int]]:
    """Return name, size and allocated bytes of our disks, ordered by name."""

    def describe(name: str) -> tuple[str, int, int] | None:
        with contextlib.ExitStack() as stack:
            try:
                image = stack.enter_context(librbd.opened(ceph, name))
                is_ours = image.has_metadata(_mark(name))
            except FileNotFoundError:
                return None
            allocated_bytes = 0
            with contextlib.suppress(FileNotFoundError):  # a snapshot was deleted meanwhile; the disk still exists
                allocated_bytes = image.allocated_bytes() if is_ours else 0
            return (name, image.size(), allocated_bytes) if is_ours else None

    names = set(librbd.names(ceph))
    return list(filter(None, in_parallel(describe, sorted(names if only is None else names.intersection(only)))))


@operation
def size(ceph: Session, name: str) -> int:
    """Return the size of a disk."""
    with disk(ceph, name) as image:
        return image.size()


@operation
def size_if_present(ceph: Session, name: str) -> int | None:
    """Return the size of a disk, or None. The list decides: an interrupted rename leaves a second name that opens."""
    try:
        return size(ceph, name) if name in librbd.names(ceph) else None
    except HostError as error:
        if error.code != "volume-lost":
            raise
        return None  # its deletion has begun


@operation
def create(ceph: Session, scratch: str, size_bytes: int) -> None:
    """Create an empty scratch image."""
    librbd.create(ceph, scratch, size_bytes)


@operation
def clone_disk(ceph: Session, origin: str, scratch: str) -> None:
    """Create a scratch image that is linked to the present state of a disk."""
    with disk(ceph, origin, is_writable=True) as image:
        _remove_snapshot(image, _CLONE_SNAPSHOT)  # that of an interrupted attempt
        image.call("rbd_snap_create", _CLONE_SNAPSHOT)
        try:
            librbd.clone(ceph, origin, _CLONE_SNAPSHOT, scratch)
        finally:
            _remove_snapshot(image, _CLONE_SNAPSHOT)  # Ceph keeps its data as long as the clone


@operation
def publish(ceph: Session, scratch: str, name: str, size_bytes: int) -> bool:
    """Make a disk of a scratch image. Returns False if the name is taken."""
    with librbd.opened(ceph, scratch, is_writable=True) as image:
        image.grow(size_bytes)
        image.set_metadata(BACKUP_NOTES, "")  # a clone has the metadata of its origin
        image.call("rbd_metadata_set", _mark(name), "disk")
    try:
        call("rbd_rename", ceph.io, scratch, name)
    except FileExistsError:
        return False
    return True


@operation
def free_name(ceph: Session, name: str, wait_s: float) -> None:
    """Delete what an interrupted rename has left of a name, unless a disk appears under it in this time."""
    deadline_s = time.monotonic() + wait_s
    while name not in librbd.names(ceph):
        if time.monotonic() >= deadline_s:
            ceph.remove(librbd.id_object(name))
            return
        time.sleep(_WATCHER_POLL_S)


@operation
def grow(ceph: Session, name: str, size_bytes: int) -> None:
    """Enlarge a disk."""
    with disk(ceph, name, is_writable=True) as image:
        image.grow(size_bytes)


def flatten(ceph: Session, name: str) -> None:
    """Give a linked disk all data of its parent."""
    with disk(ceph, name, is_writable=True) as image:
        if image.is_linked():
            image.call("rbd_flatten")


@operation
def list_snapshots(ceph: Session, name: str) -> list[str]:
    """Return the snapshots of a disk."""
    with disk(ceph, name) as image:
        return image.snapshots()


@operation
def create_snapshot(ceph: Session, name: str, snapshot: str) -> None:
    """Create a snapshot, unless it exists."""
    with disk(ceph, name, is_writable=True) as image, contextlib.suppress(FileExistsError):
        image.call("rbd_snap_create", snapshot)


@operation
def remove_snapshots(ceph: Session, name: str, only: str | None) -> None:
    """Delete one snapshot of a disk, or all."""
    with disk(ceph, name, is_writable=True) as image:
        for snapshot in image.snapshots() if only is None else [only]:
            _remove_snapshot(image, snapshot)


def _remove_snapshot(image: librbd.Image, snapshot: str) -> None:
    with contextlib.suppress(FileNotFoundError):
        image.call("rbd_snap_remove", snapshot)


@operation
def revert(ceph: Session, name: str, snapshot: str) -> None:
    """Give a disk the data of a snapshot. That brings back the old size, so the disk grows again."""
    with turn(name), disk(ceph, name, is_writable=True) as image:
        if snapshot not in image.snapshots():
            raise HostError("snapshot-lost", phrase("the snapshot is missing in the Ceph image {disk}", disk=name))
        _require_closed(ceph, image, name)
        size_bytes = image.size()
        image.call("rbd_snap_rollback", snapshot)
        image.grow(size_bytes)


@operation
def overwrite(ceph: Session, name: str, scratch: str) -> None:
    """Give a disk the data of a scratch image. Its snapshots stay."""
    with turn(name), disk(ceph, name, is_writable=True) as image, librbd.opened(ceph, scratch) as source:
        _require_closed(ceph, image, name)
        size_bytes = image.size()
        for offset in range(0, size_bytes, GIB):  # the copy leaves out all zeros
            image.call("rbd_write_zeroes", c_uint64(offset), c_size_t(min(GIB, size_bytes - offset)), 0, 0)
        source.call("rbd_copy2", image.handle)
        image.call("rbd_flush")


@operation
def other_watchers(ceph: Session, name: str) -> list[str]:
    """Return the clients that have an image open, without this one; none if it is missing."""
    with contextlib.suppress(FileNotFoundError), librbd.opened(ceph, name) as image:
        return sorted(set(image.watchers()) - {ceph.address})
    return []


def _require_closed(ceph: Session, image: librbd.Image, name: str) -> None:
    if others := sorted(set(image.watchers()) - {ceph.address}):
        detail = phrase(
            "the disk {disk} was not changed: the Ceph client {address} has it open; end that program, and try again",
            disk=name,
            address=others[0],
        )
        raise HostError("volume-failed", detail)


@operation
def remove(ceph: Session, name: str, scratch: str) -> None:
    """Delete a disk with its snapshots. It becomes a scratch image first, so that a crash leaves no damaged disk."""
    if name not in librbd.names(ceph):
        return
    with disk(ceph, name) as image:
        _require_closed(ceph, image, name)
        children = [child.removeprefix(f"{ceph.pool}/") for child in image.children()]
        if len(observe(ceph, children)) < len(children) or any(map(image.is_protected, image.snapshots())):
            detail = phrase(
                "the Ceph image {disk} has clones or protected snapshots that girginosvm did not create; remove "
                "them first",
                disk=name,
            )
            raise HostError("volume-failed", detail)
    for child in children:
        flatten(ceph, child)
    with turn(name):
        try:
            call("rbd_rename", ceph.io, name, scratch)
        except OSError as error:
            if error.errno not in causes.FULL:
                raise
            scratch = name  # a full pool has no room for another name
        purge(ceph, scratch)


@operation
def purge(ceph: Session, scratch: str) -> None:
    """Delete a scratch image with its snapshots, unless it has become a disk."""
    if scratch not in librbd.names(ceph):
        return
    with contextlib.suppress(FileNotFoundError), librbd.opened(ceph, scratch, is_writable=True) as image:
        _require_closed(ceph, image, scratch)
        in_parallel(lambda snapshot: _remove_snapshot(image, snapshot), image.snapshots())
    with contextlib.suppress(FileNotFoundError):
        call("rbd_remove", ceph.io, scratch)
