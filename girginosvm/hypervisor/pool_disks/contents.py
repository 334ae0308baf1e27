"""Reads and writes whole disks: the test for data, and the stamp with which girginosvm marks a disk as its own.

The stamp is the first thing written to a disk, and the last thing erased. So after a power failure, half-written
metadata of LVM can be told from the data of others. It is in sector 7, between LVM's label and its metadata. On an
encrypted disk, it is in the last sector before the data, which LUKS does not use.
"""

from __future__ import annotations

import errno
import os
import time
from typing import Final

import msgspec

from girginosvm.core.parsing.units import MIB

LUKS_BYTES: Final = 4 * MIB  # where the encrypted data begins
_BLOCK_BYTES: Final = 4096
_STAMP_AT: Final = 3584  # in its block
_LUKS_STAMP_BLOCK: Final = LUKS_BYTES - _BLOCK_BYTES
_MAGIC: Final = b"girginosvm pool disk\n"
_EDGE_BYTES: Final = 8 * MIB
_SAMPLES: Final = 64
_SAMPLE_BYTES: Final = 64 * 1024
_BUSY_ATTEMPTS: Final = 5


class Stamp(msgspec.Struct, frozen=True):
    """The name of a disk's pool, the disk's ID when it was chosen, and the UUID of its physical volume.

    ``host``: the one that has written it; others may see the same disk of a SAN. ``is_erasing``: it was found unused.
    ``is_formatting``: its LUKS header is not complete. That header has the same UUID as the physical volume in it.
    """

    pool: str
    disk: str
    uuid: str
    host: str
    is_erasing: bool = False
    is_encrypted: bool = False
    is_formatting: bool = False

    @property
    def has_keys(self) -> bool:
        """Whether the disk has a complete LUKS header."""
        return self.is_encrypted and not (self.is_erasing or self.is_formatting)

    @property
    def block_at(self) -> int:
        """The offset of the block that has the stamp."""
        return _LUKS_STAMP_BLOCK if self.is_encrypted else 0


def open_exclusively(path: str, mode: int) -> int:
    """Open a disk that the kernel does not use, and keep it from doing so. Raises OSError, with EBUSY if it does."""
    for _ in range(_BUSY_ATTEMPTS - 1):
        try:
            return os.open(path, mode | os.O_EXCL)
        except OSError as error:
            if error.errno != errno.EBUSY:
                raise
            time.sleep(0.1)  # udev holds a disk for a moment after each write
    return os.open(path, mode | os.O_EXCL)


def _examined_ranges(descriptor: int) -> list[tuple[int, int]]:
    return examined_ranges(os.lseek(descriptor, 0, os.SEEK_END))


def examined_ranges(size: int) -> list[tuple[int, int]]:
    """Return offset and length of both ends of a disk, and of samples in between. Reading all would take hours."""
    samples = [(size * n // _SAMPLES // MIB * MIB, _SAMPLE_BYTES) for n in range(1, _SAMPLES)]
    return [(0, _EDGE_BYTES), (size - _EDGE_BYTES, _EDGE_BYTES), *samples]


def has_data(descriptor: int) -> bool:
    """Return whether an examined range has anything but zeros."""
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)  # another host may have written to a disk of a SAN
    return any(os.pread(descriptor, length, at) != bytes(length) for at, length in _examined_ranges(descriptor))


def read_stamp(descriptor: int) -> Stamp | None:
    """Return the stamp of a disk, or None."""
    return _stamp_in(descriptor, 0) or _stamp_in(descriptor, _LUKS_STAMP_BLOCK)


def _stamp_in(descriptor: int, block_at: int) -> Stamp | None:
    sector = os.pread(descriptor, _BLOCK_BYTES - _STAMP_AT, block_at + _STAMP_AT)
    if not sector.startswith(_MAGIC):
        return None
    try:
        stamp = msgspec.json.decode(sector.removeprefix(_MAGIC).rstrip(b"\0"), type=Stamp)
    except ValueError:
        return None
    return stamp if stamp.block_at == block_at else None


def write_stamp(descriptor: int, stamp: Stamp) -> None:
    """Replace a block by one that has only the stamp. On a disk that is not encrypted, that erases LVM's label."""
    block = (bytes(_STAMP_AT) + _MAGIC + msgspec.json.encode(stamp)).ljust(_BLOCK_BYTES, b"\0")
    _write(descriptor, block, stamp.block_at)
    os.fsync(descriptor)


def write_header(descriptor: int, stamp: Stamp, header: bytes) -> None:
    """Write a LUKS header, and the stamp before and after it."""
    write_stamp(descriptor, msgspec.structs.replace(stamp, is_formatting=True))
    _write(descriptor, header[: stamp.block_at], 0)
    os.fsync(descriptor)
    write_stamp(descriptor, stamp)


def zero_ends(descriptor: int) -> None:
    """Zero both ends of a newly encrypted disk, whose random bytes could look like the signature of some format."""
    for at in (0, os.lseek(descriptor, 0, os.SEEK_END) - MIB):
        _write(descriptor, bytes(MIB), at)
    os.fsync(descriptor)


def erase(descriptor: int, stamp: Stamp) -> None:
    """Zero all that ``has_data`` reads, and so the keys of LUKS: LVM's label first, and the stamp last."""
    write_stamp(descriptor, msgspec.structs.replace(stamp, is_erasing=True))
    for at, length in _examined_ranges(descriptor):
        before = (at, min(at + length, stamp.block_at))
        for start, end in (before, (max(at, stamp.block_at + _BLOCK_BYTES), at + length)):
            if start < end:
                _write(descriptor, bytes(end - start), start)
    os.fsync(descriptor)
    _write(descriptor, bytes(_BLOCK_BYTES), stamp.block_at)
    os.fsync(descriptor)


def _write(descriptor: int, data: bytes, at: int) -> None:
    if os.pwrite(descriptor, data, at) != len(data):
        raise OSError(errno.EIO, os.strerror(errno.EIO))
