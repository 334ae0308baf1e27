"""Tells from the partitions of a disk, or the boot catalogue of a CD, which firmware can boot it."""

from __future__ import annotations

import struct
import uuid
import zlib
from collections.abc import Callable
from typing import IO, Final

from girginosvm.hypervisor.storage.image_files.disk_headers import read_at
from girginosvm.hypervisor.storage.qcow2 import OFFSET_MASK, Header, first_l2_table

Read = Callable[[int, int], bytes]  # offset and size
_EFI_PARTITION: Final = uuid.UUID("c12a7328-f81f-11d2-ba4b-00a0c93ec93b").bytes_le
_BIOS_PARTITIONS: Final = (  # of GRUB and of FreeBSD
    uuid.UUID("21686148-6449-6e6f-744e-656564454649").bytes_le,
    uuid.UUID("83bd6b9d-7f41-11dc-be0b-001560b84f0f").bytes_le,
)
_BIOS_BOOTABLE: Final = 4  # an attribute of a GPT partition
_PROTECTIVE, _EFI = 0xEE, 0xEF
_FAT_TYPES: Final = frozenset({0x01, 0x04, 0x06, 0x0B, 0x0C, 0x0E})  # UEFI also boots from these
_COMPRESSED: Final = 1 << 62


def needed_firmware(read: Read) -> str:
    """Return ``uefi`` or ``bios`` if only that boots the disk; otherwise an empty string."""
    if read(0x8800, 30) == b"\0CD001\1EL TORITO SPECIFICATION":
        boots_bios, boots_uefi = _cd(read)
    elif (mbr := read(0, 512)).endswith(b"\x55\xaa"):
        types = set(mbr[450:510:16]) - {0}
        if _PROTECTIVE in types:
            boots_bios, boots_uefi = _gpt(read, mbr, is_hybrid=len(types) > 1)
        else:
            boots_bios = any(mbr[:440])
            boots_uefi = _EFI in types or (boots_bios and bool(types & _FAT_TYPES))
    else:
        return ""
    return "" if boots_bios == boots_uefi else "bios" if boots_bios else "uefi"


def efi_partitions(read: Read) -> list[int]:
    """Return the offsets of the EFI system partitions of a disk."""
    of_mbr = list(struct.iter_unpack("<4xB3xI4x", read(446, 64)))
    if any(kind == _PROTECTIVE for kind, _ in of_mbr):
        return [sector * 512 for kind, sector, _ in _gpt_entries(read) if kind == _EFI_PARTITION]
    return [sector * 512 for kind, sector in of_mbr if kind == _EFI or kind in _FAT_TYPES]


def _gpt_entries(read: Read) -> list[tuple[bytes, int, int]]:
    """Return the type, the first sector and the attributes of each partition."""
    signature, sector, count, entry_bytes = struct.unpack("<8s64xQII", read(512, 88))
    numbers = range(min(count, 128) if signature == b"EFI PART" else 0)
    return [struct.unpack("<16s16xQ8xQ", read(sector * 512 + n * entry_bytes, 56)) for n in numbers]


def _gpt(read: Read, mbr: bytes, *, is_hybrid: bool) -> tuple[bool, bool]:
    """Boot code alone says little: parted and Windows write some that cannot boot from a GPT."""
    if not (entries := _gpt_entries(read)):
        return False, False
    has_loader = any(kind in _BIOS_PARTITIONS or attributes & _BIOS_BOOTABLE for kind, _, attributes in entries)
    boots_bios = any(mbr[:440]) and (has_loader or is_hybrid or b"GRUB" in mbr)
    return boots_bios, any(kind == _EFI_PARTITION for kind, _, _ in entries)


def _cd(read: Read) -> tuple[bool, bool]:
    """The first entry of an El Torito catalogue names a platform, and so does the head of each further section."""
    catalogue = read(int.from_bytes(read(0x8847, 4), "little") * 2048, 2048)
    platforms = {catalogue[at + 1] for at in range(0, 2048, 32) if catalogue[at] in (0x01, 0x90, 0x91)}
    return 0 in platforms, _EFI in platforms


class Qcow2Content:
    """Reads the disk in a qcow2 file, as far as its first L2 table reaches: 512 MiB with the usual clusters.

    What it cannot read, such as clusters compressed with zstd, reads as zeros."""

    def __init__(self, file: IO[bytes], header: Header) -> None:
        self._file = file
        self._header = header
        self._table = first_l2_table(file)
        self._last = (-1, b"")

    def read(self, offset: int, size: int) -> bytes:
        """Return ``size`` bytes of the disk."""
        cluster_bytes, data = 1 << self._header.cluster_bits, b""
        while len(data) < size:
            number, start = divmod(offset + len(data), cluster_bytes)
            if self._last[0] != number:
                self._last = (number, self._cluster(number).ljust(cluster_bytes, b"\0"))
            data += self._last[1][start : start + size - len(data)]
        return data

    def _cluster(self, number: int) -> bytes:
        bits, entry_bytes = self._header.cluster_bits, 16 if self._header.has_subclusters else 8
        if not self._table or number * entry_bytes >> bits:
            return b""
        entry = int.from_bytes(read_at(self._file, self._table + number * entry_bytes, 8))
        if not entry & _COMPRESSED:
            is_zero = entry & 1 or not entry & OFFSET_MASK
            return b"" if is_zero else read_at(self._file, entry & OFFSET_MASK, 1 << bits)
        packed = read_at(self._file, entry & ((1 << 70 - bits) - 1), 2 << bits)
        try:
            return zlib.decompressobj(-zlib.MAX_WBITS).decompress(packed, 1 << bits)
        except zlib.error:
            return b""
