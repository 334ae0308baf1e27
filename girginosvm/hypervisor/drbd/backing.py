"""The volumes below replicated disks: raw files, which need loop devices, or block devices.

DRBD's metadata is at the end of the volume. All files have a size in whole MiB (``backing_bytes``).
"""

from __future__ import annotations

import asyncio
import os
import stat
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk
from girginosvm.core.storage.sources import File, source_of
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor.disks import guest_devices
from girginosvm.hypervisor.drbd import logical_volumes
from girginosvm.hypervisor.process import run, run_checked
from girginosvm.hypervisor.storage import lvm

_SUPERBLOCK_BYTES: Final = 4096  # the last block of the metadata
_MAGIC: Final = b"\x83\x74\x02"  # at byte 60; the fourth byte is the version
_MAGIC_OFFSET: Final = 60
_SECTOR_BYTES: Final = 512


async def attach(disk: ReplicaDisk) -> str:
    """Return the block device of a volume. A raw file gets a loop device, unless it has one. Raises HostError
    ``volume-lost`` when the volume is missing."""
    try:
        mode = os.stat(disk.backing).st_mode
    except OSError as error:
        raise HostError("volume-lost", f"{disk.backing}: {error.strerror}") from error
    existing = disk.backing if stat.S_ISBLK(mode) else await _find_loop_device(disk.backing)
    if existing:
        await guest_devices.release([existing])  # DRBD needs it for itself
        return existing
    try:
        restore_end(disk.backing, _unchecked_bytes(disk))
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
    device = await _loop_device_of(disk)
    if device:
        await run_checked("losetup", "--detach", device)


async def extend(disk: ReplicaDisk) -> None:
    """Extend a volume that is too small for the disk, while DRBD uses it."""
    if lvm_names(disk.backing)[0]:
        await logical_volumes.extend(disk.backing, backing_bytes(disk.size_bytes))
        return
    device = await _loop_device_of(disk)
    if not device:
        return
    try:
        _extend(disk)
        await asyncio.to_thread(fsync_path, Path(disk.backing))
    except OSError as error:
        raise disk_error("volume-failed", disk.backing, error) from error
    await run_checked("losetup", "--set-capacity", device)


async def find_end(disk: ReplicaDisk) -> None:
    """Undo an extension of a logical volume, or of a raw file that has kept its loop device, as ``restore_end``
    describes it. DRBD must not be using the volume."""
    if lvm_names(disk.backing)[0]:
        await _restore_end_on_lvm(disk.backing)
        return
    device = await _loop_device_of(disk)
    if not device:
        return
    try:
        size_bytes = os.stat(disk.backing).st_size
        restore_end(disk.backing, _unchecked_bytes(disk))
        is_restored = os.stat(disk.backing).st_size != size_bytes
    except OSError as error:
        raise disk_error("volume-failed", disk.backing, error) from error
    if is_restored:
        await run_checked("losetup", "--set-capacity", device)


async def _restore_end_on_lvm(path: str) -> None:
    try:
        if await asyncio.to_thread(has_metadata, path):
            return
        for end in await logical_volumes.former_ends(path):
            if await asyncio.to_thread(_has_superblock, path, end):
                await lvm.reduce(path, end)
                return
    except OSError as error:
        raise disk_error("volume-failed", path, error) from error


def _has_superblock(volume: str, end: int) -> bool:
    with open(volume, "rb") as file:
        file.seek(end - _SUPERBLOCK_BYTES + _MAGIC_OFFSET)
        return file.read(len(_MAGIC)) == _MAGIC


async def is_new(disk: ReplicaDisk, device: str) -> bool:
    """Return whether a volume that DRBD does not use has no metadata, also if it was extended a moment ago."""
    if await asyncio.to_thread(has_metadata, device):
        return False
    await find_end(disk)
    return not await asyncio.to_thread(has_metadata, device)


def erase_superblock(volume: str) -> None:
    """Overwrite the block by which programs recognize a volume of DRBD, if it is there."""
    try:
        with open(volume, "r+b", buffering=0) as file:
            end = file.seek(0, os.SEEK_END) // _SUPERBLOCK_BYTES * _SUPERBLOCK_BYTES
            if _has_superblock(volume, end):
                os.pwrite(file.fileno(), bytes(_SUPERBLOCK_BYTES), end - _SUPERBLOCK_BYTES)
                os.fsync(file.fileno())
    except OSError as error:
        raise disk_error("volume-failed", volume, error) from error


def read_sizes(volume: str) -> tuple[int, int]:
    """Return the size that DRBD has last given a disk, or 0 if it has had none, and the size of its volume."""
    with open(volume, "rb") as file:
        size_bytes = file.seek(0, os.SEEK_END)
        file.seek((size_bytes // _SUPERBLOCK_BYTES - 1) * _SUPERBLOCK_BYTES)
        block = file.read(_SUPERBLOCK_BYTES)
    sectors = int.from_bytes(block[:8]) if block.startswith(_MAGIC, _MAGIC_OFFSET) else 0
    return sectors * _SECTOR_BYTES, size_bytes


def has_metadata(volume: str) -> bool:
    """Return whether something is where DRBD's metadata belongs, damaged or not."""
    with open(volume, "rb") as file:
        size_bytes = file.seek(0, os.SEEK_END) // _SUPERBLOCK_BYTES * _SUPERBLOCK_BYTES
        file.seek(size_bytes - _SUPERBLOCK_BYTES)
        return any(file.read(_SUPERBLOCK_BYTES))


async def _loop_device_of(disk: ReplicaDisk) -> str:
    """Return the loop device of a volume that is a file and has one, or else an empty string."""
    return await _find_loop_device(disk.backing) if isinstance(source_of(disk.backing), File) else ""


async def _find_loop_device(path: str) -> str:
    if not path_checks.exists(Path(path)):
        return ""
    output = await run_checked("losetup", "--noheadings", "--output", "NAME", "--associated", path)
    return output.split()[0] if output.split() else ""


def _extend(disk: ReplicaDisk) -> None:
    """Extend a raw file that is smaller than the disk needs."""
    if os.stat(disk.backing).st_size < backing_bytes(disk.size_bytes):
        os.truncate(disk.backing, backing_bytes(disk.size_bytes))


def _unchecked_bytes(disk: ReplicaDisk) -> int:
    """A new disk may have an image, which can end like metadata: for example one made of a retained copy."""
    return disk.size_bytes if disk.is_spare else 0


def restore_end(path: str, after_bytes: int = 0) -> None:
    """Undo an extension after which DRBD could not move its metadata to the new end, because the host went down.

    Otherwise DRBD would not find the metadata, and the volume would look new. What ends within ``after_bytes`` is not
    taken for metadata.
    """
    with open(path, "r+b") as file:
        size_bytes, data_end = file.seek(0, os.SEEK_END), 0
        while True:
            try:
                hole = os.lseek(file.fileno(), os.lseek(file.fileno(), data_end, os.SEEK_DATA), os.SEEK_HOLE)
            except OSError:  # ENXIO: there is no more data
                break
            data_end = hole
        if not max(_SUPERBLOCK_BYTES, after_bytes + 1) <= data_end < size_bytes:
            return
        file.seek(data_end - _SUPERBLOCK_BYTES + _MAGIC_OFFSET)
        if file.read(len(_MAGIC)) == _MAGIC:
            file.truncate(data_end)
