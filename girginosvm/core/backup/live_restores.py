"""The job that serves the disks of a backup to a VM which runs before it has their data (ADR 0049)."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import accumulate
from typing import Final, Self
from urllib.parse import quote

import msgspec

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.backup.jobs import Job

_SLICES: Final = 4096


class DataMap(msgspec.Struct, frozen=True, kw_only=True):
    """Where a disk has data. Zeros take no time, so the position of a copy alone says little about its progress.

    ``before`` has the bytes of data before each slice of the disk, and last their total.
    """

    slice_bytes: int
    before: tuple[int, ...]

    @classmethod
    def of(cls, size_bytes: int, ranges: Iterable[ByteRange]) -> Self:
        """Return the map of a disk with these ranges of data."""
        slice_bytes, counts = size_bytes // _SLICES + 1, [0] * _SLICES
        for offset, length in ranges:
            end = offset + length
            for number in range(offset // slice_bytes, (end - 1) // slice_bytes + 1):
                counts[number] += min(end, (number + 1) * slice_bytes) - max(offset, number * slice_bytes)
        return cls(slice_bytes=slice_bytes, before=tuple(accumulate(counts, initial=0)))

    @property
    def total_bytes(self) -> int:
        """The bytes of the disk that are not zeros."""
        return self.before[-1]

    def bytes_before(self, offset: int) -> int:
        """Estimate the bytes of data before a position."""
        number, inside = divmod(offset, self.slice_bytes)
        if number >= _SLICES:
            return self.total_bytes
        return self.before[number] + (self.before[number + 1] - self.before[number]) * inside // self.slice_bytes


class ServeDisks(Job[dict[str, DataMap]], frozen=True, kw_only=True):
    """Serves disks read-only over NBD, and ends with the problem of the first read that fails.

    ``exports`` has the name in the backup for each name of an export. The result has the map of each export.
    """

    function = "live_restore.serve_disks"
    has_low_priority = False

    repository: RepositorySpec
    snapshot: str
    socket: str
    exports: dict[str, str]

    def url(self, export: str) -> str:
        """Return the address of an export, as QEMU takes it for a backing file."""
        return f"nbd+unix:///{export}?socket={quote(self.socket)}"
