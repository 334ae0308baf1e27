"""Enlarges logical volumes without showing their guests the data of deleted disks.

A thin pool zeroes new blocks itself. In a volume group the new space is first a scratch volume, which is filled with
zeros. The disk then gets exactly those extents. So after a crash it has its old size, or its new one with zeros.
"""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor.storage import lvm

# The scratch volumes that this process is filling. All others are left over from a crash.
SCRATCH_IN_USE: Final[set[str]] = set()


async def grow(path: str, size_bytes: int) -> None:
    """Enlarge one of our logical volumes to at least this size, also while it is in use. Raises HostError."""
    volume = await lvm.find_volume(path)
    if volume is None:
        raise HostError("volume-lost", f"cannot enlarge the disk {path}: it does not exist on this node")
    lvm.require_ours(volume)
    if volume.size_bytes >= size_bytes:
        return
    if volume.thin_pool:
        await lvm.extend(path, size_bytes, [])
        return
    scratch = f"{path}-growth"
    SCRATCH_IN_USE.add(scratch)
    try:
        extents = await _zero_free_extents(scratch, size_bytes - volume.size_bytes)
        async with lvm.free_extents_lock(volume.vg_name):  # the extents are free in between
            await _remove_scratch(scratch)
            await lvm.extend(path, size_bytes, extents)
    except BaseException:
        await _remove_scratch(scratch)
        raise
    finally:
        SCRATCH_IN_USE.discard(scratch)


async def _zero_free_extents(scratch: str, size_bytes: int) -> list[str]:
    """Create a scratch volume that is full of zeros, and return its extents."""
    await _remove_scratch(scratch)
    await lvm.create(scratch, "", size_bytes)
    await lvm.fill_with_zeros(scratch, size_bytes)
    try:
        await asyncio.to_thread(fsync_path, Path(scratch))
    except OSError as error:
        raise disk_error("volume-failed", scratch, error) from error
    return await lvm.extents_of(scratch)


async def _remove_scratch(path: str) -> None:
    volume = await lvm.find_volume(path)
    if volume is not None and volume.is_ours and volume.is_incomplete:
        await lvm.remove(volume)
