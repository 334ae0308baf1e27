"""Reads an exported disk in a worker. This needs neither libvirt nor the driver that has exported it."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from typing import Final

from girginosvm.core.backup.disks import ByteRange, DiskSource, joined
from girginosvm.core.backup.exports import ExportedDisk, FileExport, NbdExport, unreadable_disk
from girginosvm.hypervisor.backup.nbd import NbdConnection

_ALLOCATION: Final = "base:allocation"
_READS_AS_ZEROS: Final = 2  # the other flag, for a hole, says nothing about the content
_DIRTY: Final = 1


@contextlib.contextmanager
def open_disk(disk: ExportedDisk) -> Iterator[DiskSource]:
    """Open a disk. This and all its methods raise HostError ``disk-export-failed``, also once the export has ended."""
    with contextlib.ExitStack() as stack:
        with _reading(disk):
            source: DiskSource
            if isinstance(disk.source, NbdExport):
                source = _NbdDisk(disk, disk.source, stack.enter_context(NbdConnection()))
            else:
                source = _FileDisk(disk, disk.source, stack.enter_context(open(disk.source.path, "rb")).fileno())
        yield source


@contextlib.contextmanager
def _reading(disk: ExportedDisk) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise unreadable_disk(disk.name, error.strerror) from error


class _NbdDisk:
    """The interface ``DiskSource`` for an export of QEMU or qemu-nbd."""

    def __init__(self, disk: ExportedDisk, export: NbdExport, connection: NbdConnection) -> None:
        self._disk, self._connection, self._changed = disk, connection, export.changed
        self._bitmap = f"qemu:dirty-bitmap:{export.bitmap}" if export.bitmap else ""
        connection.connect(export.socket, export.name, (_ALLOCATION, self._bitmap) if self._bitmap else (_ALLOCATION,))
        self.size_bytes = connection.size_bytes()
        if self.size_bytes != disk.size_bytes:
            raise OSError(errno.EINVAL, f"it has {self.size_bytes} bytes instead of {disk.size_bytes}")

    def data_ranges(self) -> list[ByteRange]:
        """Ask twice. For a part that is not in the scratch file QEMU looks at the disk, and between these two steps the
        guest can discard it. Its data is then in the scratch file, where the second question finds it."""
        with _reading(self._disk):
            if not self._connection.has_context(_ALLOCATION):
                return [(0, self.size_bytes)]
            return joined((*self._allocated(), *self._allocated()))

    def _allocated(self) -> list[ByteRange]:
        extents = self._connection.extents(_ALLOCATION, 0, self.size_bytes)
        return joined((offset, length) for offset, length, flags in extents if not flags & _READS_AS_ZEROS)

    def changed_ranges(self) -> list[ByteRange] | None:
        if self._changed is not None:
            return joined(self._changed)
        with _reading(self._disk):
            if not self._bitmap or not self._connection.has_context(self._bitmap):
                return None
            extents = self._connection.extents(self._bitmap, 0, self.size_bytes)
            return joined((offset, length) for offset, length, flags in extents if flags & _DIRTY)

    def read(self, offset: int, length: int) -> bytearray:
        with _reading(self._disk):
            return self._connection.read(offset, length)


class _FileDisk:
    """The interface ``DiskSource`` for an export of a fake host, which ends when the file is deleted."""

    def __init__(self, disk: ExportedDisk, export: FileExport, descriptor: int) -> None:
        self._disk, self._export, self._descriptor = disk, export, descriptor
        self.size_bytes = disk.size_bytes

    def data_ranges(self) -> list[ByteRange]:
        ranges, offset = [], 0
        with self._exported():
            try:
                while True:
                    start = os.lseek(self._descriptor, offset, os.SEEK_DATA)
                    offset = os.lseek(self._descriptor, start, os.SEEK_HOLE)
                    ranges.append((start, offset - start))
            except OSError as error:
                if error.errno != errno.ENXIO:  # no data follows
                    raise
        return ranges

    def changed_ranges(self) -> list[ByteRange] | None:
        with self._exported():
            return None if self._export.changed is None else joined(self._export.changed)

    def read(self, offset: int, length: int) -> bytes:
        with self._exported():
            if offset + length > self.size_bytes:
                raise OSError(errno.EINVAL, "request out of bounds")
            return os.pread(self._descriptor, length, offset)

    @contextlib.contextmanager
    def _exported(self) -> Iterator[None]:
        with _reading(self._disk):
            if not os.fstat(self._descriptor).st_nlink:
                raise OSError(errno.ENOTCONN, "the export has ended")
            yield
