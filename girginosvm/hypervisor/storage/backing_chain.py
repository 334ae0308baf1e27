"""Reads which files a qcow2 disk is based on, from its header (docs/interop/qcow2.txt of QEMU).

The disks may belong to other programs and be in use, so only a bounded part of each header is read.
"""

from __future__ import annotations

import os
import struct
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.system.storage_threads import is_remote_file

_MAGIC: Final = b"QFI\xfb"
_BACKING_NAME: Final = struct.Struct(">8xQI")  # its offset and length
_MAX_NAME_BYTES: Final = 1023
_MAX_DEPTH: Final = 200  # the limit of libvirt


async def backing_name_for(disk: VolumeSpec) -> str:
    """Return the name under which a linked clone finds its image. Raises OSError, or HostError."""
    if not is_remote_file(disk.path):
        return disk.base
    from girginosvm.hypervisor.shared_storage.nfs import bases

    return await bases.provide(Path(disk.path), disk.base)


def read_chain(path: str) -> tuple[str, ...]:
    """Return the backing files of a disk, the nearest first. A file that is missing or not in qcow2 format ends the
    chain. Raises HostError ``volume-failed`` if a file cannot be read."""
    chain: list[str] = []
    while len(chain) < _MAX_DEPTH and (name := _backing_name(path)):
        path = os.path.normpath(os.path.join(os.path.dirname(path), name))
        if path in chain:
            break
        chain.append(path)
    return tuple(chain)


def _backing_name(path: str) -> str:
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)  # a pipe must not block
        try:
            header = os.pread(descriptor, _BACKING_NAME.size, 0)
            if len(header) < _BACKING_NAME.size or not header.startswith(_MAGIC):
                return ""
            offset, length = _BACKING_NAME.unpack(header)
            name = os.pread(descriptor, min(length, _MAX_NAME_BYTES), offset) if 0 < offset < 1 << 32 else b""
        finally:
            os.close(descriptor)
    except FileNotFoundError, NotADirectoryError:
        return ""
    except OSError as error:
        raise HostError("volume-failed", f"cannot read the disk {path}: {error.strerror}") from error
    return os.fsdecode(name.partition(b"\0")[0])
