"""LVM's metadata on a fake LUN. A command reads all of it, and later writes all of it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.parsing.units import MIB

EXTENT_BYTES: Final = 4 * MIB
_RESERVED_BYTES: Final = 24 * MIB  # for the metadata and the notes
Extents = list[tuple[int, int]]  # ranges, each with its first extent and the one after its last


def count_extents(extents: Extents) -> int:
    """Return the number of extents in these ranges."""
    return sum(end - first for first, end in extents)


def without(extents: Extents, removed: Iterable[tuple[int, int]]) -> Extents:
    """Return those parts of ``extents`` that are outside of ``removed``."""
    for cut_first, cut_end in removed:
        parts = (part for first, end in extents for part in ((first, min(end, cut_first)), (max(first, cut_end), end)))
        extents = [(first, end) for first, end in parts if first < end]
    return extents


def overlap(one: Extents, other: Extents) -> bool:
    """Return whether both have an extent in common."""
    return any(first < other_end and other_first < end for first, end in one for other_first, other_end in other)


class Volume(msgspec.Struct, frozen=True, array_like=True):
    """A logical volume. ``uuid`` tells it from an earlier one of the same name."""

    uuid: int
    extents: Extents
    unfinished_on: str = ""

    @property
    def size_bytes(self) -> int:
        """Return the size, which is a whole number of extents."""
        return count_extents(self.extents) * EXTENT_BYTES


class Group(msgspec.Struct, kw_only=True):
    """A volume group, with its volumes by path."""

    device_bytes: int
    volumes: dict[str, Volume] = {}

    @property
    def capacity_bytes(self) -> int:
        """Return the space for volumes."""
        return (self.device_bytes - _RESERVED_BYTES) // EXTENT_BYTES * EXTENT_BYTES

    def free_extents(self) -> Extents:
        """Return what no volume has, in the order of the LUN."""
        used = (each for volume in self.volumes.values() for each in volume.extents)
        return without([(0, self.capacity_bytes // EXTENT_BYTES)], used)

    def allocate(self, size_bytes: int) -> Extents | None:
        """Return the first free extents, so those of a deleted volume are used again. None: there are too few."""
        needed, found = -(-size_bytes // EXTENT_BYTES), []
        for first, end in self.free_extents():
            if taken := min(needed, end - first):
                found.append((first, first + taken))
                needed -= taken
        return None if needed else found
