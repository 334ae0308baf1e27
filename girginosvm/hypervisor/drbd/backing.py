"""The volumes below replicated disks: raw files, which need loop devices, or block devices.

DRBD's metadata is at the end of the volume. All files have a size in whole MiB (``backing_bytes``).
"""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk
from girginosvm.hypervisor.process import run, run_checked

_SUPERBLOCK_BYTES: Final = 4096  # the last block of the metadata
_MAGIC: Final = b"\x83\x74\x02"  # at byte 60; the fourth byte is the version
_MAGIC_OFFSET: Final = 60


async def attach(disk: ReplicaDisk) -> str:
    """Return the block device of a volume. A raw file gets a loop device, unless it has one. Raises HostError
    ``volume-lost`` when the volume is missing."""
    try:
        mode = os.stat(disk.backing).st_mode
    except OSError as error:
        raise HostError("volume-lost", f"{disk.backing}: {error.strerror}") from error
    if stat.S_ISBLK(mode):
        return disk.backing
    existing = await _find_loop_device(disk.backing)
    if existing:
        return existing
    try:
        restore_end(disk.backing)
        if not has_metadata(disk.backing):
            _extend(disk)
    except OSError as error:
        raise disk_error("volume-failed", disk.backing, error) from error
    device = (await run_checked("losetup", "--find", "--show", disk.backing)).strip()
    # Without it the data would be in the page cache twice. Some file systems do not support it.
    await run("losetup", "--direct-io=on", device)
    return device


async def detach(disk: ReplicaDisk) -> None:
    """Remove the loop device of a volume, if there is one."""
    device = "" if disk.backing.startswith("/dev/") else await _find_loop_device(disk.backing)
    if device:
        await run_checked("losetup", "--detach", device)


async def extend(disk: ReplicaDisk) -> None:
    """Extend a raw file that is too small for the disk, while DRBD uses it. A block device stays as it is."""
    device = "" if disk.backing.startswith("/dev/") else await _find_loop_device(disk.backing)
    if not device:
        return
    try:
        is_extended = _extend(disk)
    except OSError as error:
        raise disk_error("volume-failed", disk.backing, error) from error
    if is_extended:
        await run_checked("losetup", "--set-capacity", device)


def has_metadata(volume: str) -> bool:
    """Return whether something is where DRBD's metadata belongs, damaged or not."""
    with open(volume, "rb") as file:
        size_bytes = file.seek(0, os.SEEK_END) // _SUPERBLOCK_BYTES * _SUPERBLOCK_BYTES
        file.seek(size_bytes - _SUPERBLOCK_BYTES)
        return any(file.read(_SUPERBLOCK_BYTES))


async def _find_loop_device(path: str) -> str:
    if not Path(path).exists():
        return ""
    output = await run_checked("losetup", "--noheadings", "--output", "NAME", "--associated", path)
    return output.split()[0] if output.split() else ""


def _extend(disk: ReplicaDisk) -> bool:
    """Extend a raw file to the size that the disk needs. Returns whether it was smaller."""
    needed = backing_bytes(disk.size_bytes)
    if os.stat(disk.backing).st_size >= needed:
        return False
    os.truncate(disk.backing, needed)
    return True


def restore_end(path: str) -> None:
    """Undo an extension after which DRBD could not move its metadata to the new end, because the host went down.

    Otherwise DRBD would not find the metadata, and the volume would look new.
    """
    with open(path, "r+b") as file:
        size_bytes, data_end = file.seek(0, os.SEEK_END), 0
        while True:
            try:
                hole = os.lseek(file.fileno(), os.lseek(file.fileno(), data_end, os.SEEK_DATA), os.SEEK_HOLE)
            except OSError:  # ENXIO: there is no more data
                break
            data_end = hole
        if not _SUPERBLOCK_BYTES <= data_end < size_bytes:
            return
        file.seek(data_end - _SUPERBLOCK_BYTES + _MAGIC_OFFSET)
        if file.read(len(_MAGIC)) == _MAGIC:
            file.truncate(data_end)
