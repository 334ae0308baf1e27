"""Asks device mapper about its devices (linux/dm-ioctl.h). The kernel answers from memory, even while a device hangs.

Each start of a VM and each look at a pool needs these answers, and dmsetup(8) would cost a process for each.
"""

from __future__ import annotations

import errno
import fcntl
import os
import struct
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase

_CONTROL: Final = "/dev/mapper/control"
# Version, size, start of the data, number of targets, number of users, flags, and name.
_HEADER: Final = struct.Struct("=3I3IiI16x128s136x")
# Number of sectors, offset of the next target, and type. Its status follows.
_TARGET: Final = struct.Struct("=8xQ4xI16s")
# Number of the device, and distance to the next entry. Its name follows.
_ENTRY: Final = struct.Struct("=QI")
_REQUEST: Final = 0xC000FD00 | _HEADER.size << 16
_LIST_DEVICES, _TABLE_STATUS = 2, 12
_SUSPENDED, _BUFFER_FULL, _NO_FLUSH = 1 << 1, 1 << 8, 1 << 11
_FIRST_BUFFER_BYTES: Final = 16384
# The device is missing, or the host has no device mapper.
_MISSING: Final = (errno.ENXIO, errno.ENOENT, errno.ENODEV)


class Target(NamedTuple):
    """A row of the table in use."""

    sectors: int
    kind: str
    status: str


class Mapped(NamedTuple):
    """A device. It has no targets until its first table is in use."""

    users: int
    is_suspended: bool
    targets: tuple[Target, ...]


def names() -> list[str]:
    """Return the names of all devices."""
    if (answer := _ask(_LIST_DEVICES)) is None:
        return []
    found, at = [], _HEADER.unpack_from(answer)[4]
    while True:
        number, distance = _ENTRY.unpack_from(answer, at)
        if number:
            found.append(_text(answer, at + _ENTRY.size))
        if not number or not distance:
            return found
        at += distance


def describe(name: str) -> Mapped | None:
    """Return a device, or None if there is none with this name."""
    if not name or (answer := _ask(_TABLE_STATUS, name)) is None:
        return None
    start, count, users, flags = _HEADER.unpack_from(answer)[4:8]
    targets, offset = [], 0
    for _ in range(count):
        at = start + offset
        sectors, offset, kind = _TARGET.unpack_from(answer, at)
        targets.append(Target(sectors, _text(kind + b"\0", 0), _text(answer, at + _TARGET.size)))
    return Mapped(users, bool(flags & _SUSPENDED), tuple(targets))


def _text(data: bytes | bytearray, at: int) -> str:
    return data[at : data.index(0, at)].decode("utf-8", "replace")


def _ask(command: int, name: str = "") -> bytearray | None:
    size = _FIRST_BUFFER_BYTES
    try:
        with open(os.open(_CONTROL, os.O_RDWR), "rb", buffering=0) as control:
            while True:
                buffer = bytearray(size)
                _HEADER.pack_into(buffer, 0, 4, 0, 0, size, _HEADER.size, 0, 0, _NO_FLUSH, name.encode())
                fcntl.ioctl(control, _REQUEST | command, buffer)
                if not _HEADER.unpack_from(buffer)[7] & _BUFFER_FULL:
                    return buffer
                size *= 4
    except OSError as error:
        if error.errno in _MISSING:
            return None
        detail = phrase("{subject}: {reason}", subject=_CONTROL, reason=error.strerror)
        raise HostError("pool-unavailable", detail) from error
