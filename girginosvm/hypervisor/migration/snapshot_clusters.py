"""Tells which clusters of a qcow2 file belong to its snapshots, while QEMU writes to the file.

The tables and the data of a snapshot never change. Those of the present state do, so they only serve as hints.
Format: docs/interop/qcow2.txt of QEMU.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from girginosvm.hypervisor.storage.qcow2 import OFFSET_MASK

CLUSTER_BYTES: Final = 1 << 16  # QEMU's default, which all disks of girginosvm have
# Magic and version, bits of the cluster size, entries and offset of the L1 table, number and offset of the snapshots,
# incompatible features.
_HEADER: Final = struct.Struct(">8s12xI12xIQ12xIQQ")
_SNAPSHOT: Final = struct.Struct(">QIHH20xI")  # offset and entries of its L1 table; lengths of ID, name and extra data
_L2_ENTRIES: Final = CLUSTER_BYTES // 8
_L2_TABLE: Final = struct.Struct(f">{_L2_ENTRIES}Q")
_MAX_SNAPSHOTS: Final = 65536  # both limits are QEMU's
_MAX_L1_ENTRIES: Final = 4 << 20
_UNSHARED: Final = 1 << 63  # the reference count is 1


class _L1Table(NamedTuple):
    offset: int
    entries: int


class SnapshotClusters:
    """Reads the tables of an open file. It finds no clusters in one with another layout. The methods raise OSError."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        magic, bits, entries, offset, count, table, features = _HEADER.unpack(self._read(0, _HEADER.size))
        is_known = (magic, bits, features) == (b"QFI\xfb\0\0\0\3", 16, 0)
        is_known = is_known and count <= _MAX_SNAPSHOTS and entries <= _MAX_L1_ENTRIES
        self._present = _L1Table(offset & OFFSET_MASK, entries if is_known else 0)
        self._snapshots = list(self._read_snapshots(table & OFFSET_MASK, count if is_known else 0))

    def outside_snapshots(self) -> bytearray:
        """Return a byte for each cluster of the file: 1 if it has data of the present state, and of no snapshot."""
        marks = bytearray(os.fstat(self._descriptor).st_size // CLUSTER_BYTES)
        for index in range(self._present.entries):
            entries = self._l2_entries(self._l2_offset(self._present, index))
            if not (offsets := {entry & OFFSET_MASK for entry in entries if entry & _UNSHARED} - {0}):
                continue
            for table in {self._l2_offset(snapshot, index) for snapshot in self._snapshots}:
                offsets -= {entry & OFFSET_MASK for entry in self._l2_entries(table)}
            for offset in offsets:
                if offset // CLUSTER_BYTES < len(marks):
                    marks[offset // CLUSTER_BYTES] = 1
        return marks

    def find(self, disk_offset: int, data: bytes) -> int:
        """Return the offset in the file at which a snapshot has exactly this cluster of the disk, or 0."""
        entry = self._entry(self._present, disk_offset)
        if not entry or entry != entry & OFFSET_MASK:  # with a flag it is unshared, compressed or zero
            return 0
        in_snapshots = (self._entry(snapshot, disk_offset) & ~_UNSHARED for snapshot in reversed(self._snapshots))
        return entry if entry in in_snapshots and os.pread(self._descriptor, CLUSTER_BYTES, entry) == data else 0

    def _read_snapshots(self, offset: int, count: int) -> Iterator[_L1Table]:
        for _ in range(count):
            table, entries, *lengths = _SNAPSHOT.unpack(self._read(offset, _SNAPSHOT.size))
            yield _L1Table(table & OFFSET_MASK, entries)
            offset += _SNAPSHOT.size + -(-sum(lengths) // 8) * 8

    def _entry(self, l1: _L1Table, disk_offset: int) -> int:
        l1_index, l2_index = divmod(disk_offset // CLUSTER_BYTES, _L2_ENTRIES)
        table = self._l2_offset(l1, l1_index)
        return int.from_bytes(self._read(table + 8 * l2_index, 8)) if table else 0

    def _l2_offset(self, l1: _L1Table, index: int) -> int:
        return int.from_bytes(self._read(l1.offset + 8 * index, 8)) & OFFSET_MASK if index < l1.entries else 0

    def _l2_entries(self, offset: int) -> tuple[int, ...]:
        return _L2_TABLE.unpack(self._read(offset, CLUSTER_BYTES)) if offset else ()

    def _read(self, offset: int, length: int) -> bytes:
        return os.pread(self._descriptor, length, offset).ljust(length, b"\0")
