"""How libvirt and QEMU's programs address a disk.

Domain XML and the command lines of qemu-img and qemu-nbd are made from ``source_of``. A further way to reach a disk is
a further member of ``Source``, with a case in each function here.
"""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.storage.kinds import kind_of

# The attributes with which the element ``source`` of a disk says where it is. Its others describe how it is used.
LIBVIRT_ADDRESS_ATTRIBUTES: Final = ("file", "dev")


class File(msgspec.Struct, frozen=True):
    """A disk in a file on this host."""

    path: str


class Device(msgspec.Struct, frozen=True):
    """A disk that is a block device of this host, such as a logical volume or a replicated disk."""

    path: str


Source = File | Device


class LibvirtSource(msgspec.Struct, frozen=True):
    """The attribute ``type`` of libvirt's element ``disk``, and the attributes of its child ``source``."""

    type: str
    attributes: dict[str, str]


class QemuAddress(msgspec.Struct, frozen=True):
    """A disk for QEMU's programs: its ``name`` on a command line, and the ``options`` of its lowest block node."""

    name: str
    options: dict[str, str]


def source_of(path: str) -> Source:
    """Return what the path of a disk names. This does not look at the host."""
    return File(path) if kind_of(path).holds_files else Device(path)


def libvirt_source(source: Source) -> LibvirtSource:
    """Return how domain XML names a disk."""
    match source:
        case File(path):
            return LibvirtSource("file", {"file": path})
        case Device(path):
            return LibvirtSource("block", {"dev": path})


def qemu_address(source: Source) -> QemuAddress:
    """Return how qemu-img and qemu-nbd name a disk."""
    match source:
        case File(path):
            return QemuAddress(path, {"driver": "file", "filename": path})
        case Device(path):
            return QemuAddress(path, {"driver": "host_device", "filename": path})
