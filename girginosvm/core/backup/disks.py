"""A disk as backups read it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, TypeAlias

ByteRange: TypeAlias = tuple[int, int]  # offset and length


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
