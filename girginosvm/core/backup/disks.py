"""A disk as backups read it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

type ByteRange = tuple[int, int]  # offset and length


def joined(ranges: Iterable[ByteRange]) -> list[ByteRange]:
    """Return ranges in order, with those that touch or overlap as one."""
    result: list[ByteRange] = []
    for offset, length in sorted(ranges):
        if result and offset <= sum(result[-1]):
            start, present = result[-1]
            result[-1] = (start, max(present, offset + length - start))
        else:
            result.append((offset, length))
    return result


def coarsened(ranges: Iterable[ByteRange], unit: int, size_bytes: int, limit: int = 0) -> tuple[ByteRange, ...]:
    """Return ranges of whole units that cover all of ``ranges`` within a disk of this size.

    With a ``limit``, the unit grows until there are at most so many."""
    while True:
        bounds = ((at // unit * unit, min(-(-(at + length) // unit) * unit, size_bytes)) for at, length in ranges)
        ranges = joined((start, end - start) for start, end in bounds if start < end)
        if not limit or len(ranges) <= limit:
            return tuple(ranges)
        unit *= 2


class DiskSource(Protocol):
    """The content of a disk at one moment. Several threads may call ``read`` at the same time."""

    @property
    def size_bytes(self) -> int: ...

    def data_ranges(self) -> Iterable[ByteRange]:
        """Return the ranges that may contain data. Everything else reads as zeros."""

    def changed_ranges(self) -> Iterable[ByteRange] | None:
        """Return ranges that cover all changes since the previous backup, or None if the changes are not known."""

    def read(self, offset: int, length: int) -> bytes | bytearray:
        """Return exactly ``length`` bytes."""
