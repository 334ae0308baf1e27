"""Lists the directories of a FAT file system. Pure.

A guest can write anything into its disk, so a directory is read only up to a fixed size.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Final, NamedTuple

from girginosvm.hypervisor.storage.image_files.boot_records import Read

_BOOT_SECTOR: Final = struct.Struct("<11xHBHBHHxH8xII4xI")
_ENTRY: Final = struct.Struct("<8s3sB8xH4xHI")
_MAX_DIRECTORY_BYTES: Final = 64 * 1024
_LONG_NAME, _LABEL, _DIRECTORY, _DELETED = 0x0F, 0x08, 0x10, 0xE5
_MAX_FAT12_CLUSTERS: Final = 4084


class Entry(NamedTuple):
    """A file or a directory."""

    name: str
    is_directory: bool
    cluster: int


class Fat:
    """FAT12, FAT16 or FAT32 at the offset ``start`` of a disk. Raises ValueError if there is none."""

    def __init__(self, read: Read, start: int) -> None:
        fields = _BOOT_SECTOR.unpack(read(start, _BOOT_SECTOR.size))
        sector, per_cluster, reserved, tables, root_entries, total_16, table_16, total_32, table_32, root = fields
        if sector not in (512, 1024, 2048, 4096) or not (per_cluster and reserved and tables):
            raise ValueError("no FAT")
        self._read, self._cluster_bytes = read, sector * per_cluster
        self._table = start + reserved * sector
        self._root = self._table + tables * (table_16 or table_32) * sector
        self._data = self._root + -(-root_entries * _ENTRY.size // sector) * sector
        self._clusters = (start + (total_16 or total_32) * sector - self._data) // self._cluster_bytes
        self._bits = 32 if not table_16 else 12 if self._clusters <= _MAX_FAT12_CLUSTERS else 16
        self._root_cluster: int = 0 if table_16 else root

    def entries(self, directory: Entry | None = None) -> Iterator[Entry]:
        """Yield what a directory has, by default the root. Empty files are left out."""
        data, long_name = self._content(directory.cluster if directory else self._root_cluster), b""
        for raw in (data[at : at + _ENTRY.size] for at in range(0, len(data), _ENTRY.size)):
            stem, suffix, flags, high, low, size_bytes = _ENTRY.unpack(raw)
            if not raw[0]:
                return
            if flags == _LONG_NAME and raw[0] != _DELETED:  # its parts come in reverse order
                long_name = raw[1:11] + raw[14:26] + raw[28:] + long_name
                continue
            short = (stem.rstrip() + b"." + suffix.rstrip()).decode("cp437").strip(".")
            name, long_name = long_name.decode("utf-16-le", "replace").partition("\0")[0] or short, b""
            if short and raw[0] != _DELETED and not flags & _LABEL and (size_bytes or flags & _DIRECTORY):
                yield Entry(name, bool(flags & _DIRECTORY), (high << 16 if self._bits == 32 else 0) | low)

    def _content(self, cluster: int) -> bytes:
        if not cluster:
            return self._read(self._root, min(self._data - self._root, _MAX_DIRECTORY_BYTES))
        data = b""
        while 2 <= cluster < self._clusters + 2 and len(data) < _MAX_DIRECTORY_BYTES:
            data += self._read(self._data + (cluster - 2) * self._cluster_bytes, self._cluster_bytes)
            offset, shift = divmod(cluster * self._bits, 8)
            cluster = (int.from_bytes(self._read(self._table + offset, 4), "little") >> shift) % 2 ** min(
                self._bits, 28
            )
        return data[:_MAX_DIRECTORY_BYTES]
