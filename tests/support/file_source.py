"""A raw file or a block device as the source of a backup."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Self

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase


class FileSource:
    """A ``DiskSource`` that skips the holes of a sparse file. ``changed`` is what the caller knows to have changed."""

    def __init__(self, path: Path, changed: Iterable[ByteRange] | None = None) -> None:
        self._path = path
        self._changed = None if changed is None else tuple(changed)
        try:
            self._descriptor = os.open(path, os.O_RDONLY)
        except OSError as error:
            raise self._unreadable(error.strerror) from error
        self.size_bytes = os.lseek(self._descriptor, 0, os.SEEK_END)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._descriptor)

    def data_ranges(self) -> Iterator[ByteRange]:
        end = 0
        while end < self.size_bytes:
            try:
                start = os.lseek(self._descriptor, end, os.SEEK_DATA)
                end = min(os.lseek(self._descriptor, start, os.SEEK_HOLE), self.size_bytes)
            except OSError as error:
                if error.errno != errno.ENXIO:  # ENXIO means that only a hole follows
                    yield end, self.size_bytes - end
                return
            if start < end:
                yield start, end - start

    def changed_ranges(self) -> Iterable[ByteRange] | None:
        return self._changed

    def read(self, offset: int, length: int) -> bytes:
        try:
            data = os.pread(self._descriptor, length, offset)
        except OSError as error:
            raise self._unreadable(error.strerror) from error
        if len(data) != length:
            raise self._unreadable(os.strerror(errno.ENODATA))
        return data

    def _unreadable(self, reason: str | None) -> HostError:
        return HostError("volume-failed", phrase("{subject}: {reason}", subject=self._path, reason=reason))
