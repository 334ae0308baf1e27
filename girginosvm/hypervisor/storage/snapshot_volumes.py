"""Writes a snapshot over a disk, from a volume other than that disk."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, VolumeSpec
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.storage.sources import is_rbd
from girginosvm.core.system import path_checks
from girginosvm.core.system.storage_threads import in_storage_thread, is_remote_file
from girginosvm.hypervisor.storage import lvm, qemu_img
from girginosvm.hypervisor.storage.differing_blocks import write_differences
from girginosvm.hypervisor.storage.directory_pool import disk_size


async def has_snapshot(source: DiskSpec | VolumeSpec, snapshot: str) -> bool:
    """Return whether a volume exists and, if it is a qcow2 file, has the snapshot."""
    if not await in_storage_thread(source.path, os.path.exists, source.path):
        return False
    return source.format == "raw" or snapshot in await qemu_img.list_snapshots(source.path)


async def revert_disk(volume: VolumeSpec, snapshot: str, disk: DiskSpec, size_bytes: int) -> None:
    """Like ``write_snapshot``, but a disk in the thin pool of its snapshot is replaced at once, and stays thin."""
    group = lvm_names(disk.path)[0]
    if group and group == lvm_names(volume.path)[0]:
        found = {each.path: each for each in await lvm.list_volumes(group)}
        source, old = found.get(volume.path), found.get(disk.path)  # an interrupted call may have deleted the disk
        if source and source.size_bytes == volume.size_bytes and (old is None or old.thin_pool == source.thin_pool):
            # The deletion of the VM cancels a revert, and has to find a disk that it can retain.
            swap = asyncio.ensure_future(_replace_thin_volume(disk.path, source, size_bytes))
            try:
                await asyncio.shield(swap)
            finally:
                await asyncio.wait({swap})
            return
    if not is_remote_file(disk.path) and path_checks.is_block_device(Path(disk.path)):
        await write_differences(volume, snapshot, disk.path)
    else:
        await write_snapshot(volume, snapshot, disk)


async def _replace_thin_volume(path: str, source: lvm.LogicalVolume, size_bytes: int) -> None:
    new_path = f"{path}-reverted"
    await _remove(new_path)
    await lvm.create_snapshot(new_path, source.path)
    try:
        if size_bytes > source.size_bytes:
            await lvm.extend(new_path, size_bytes, [])
        await _remove(path)
    except HostError:
        await _remove(new_path)
        raise
    await lvm.rename(new_path, path)


async def _remove(path: str) -> None:
    if volume := await lvm.find_volume(path):
        lvm.require_ours(volume)
        await lvm.remove(volume)


async def write_snapshot(volume: VolumeSpec, snapshot: str, disk: DiskSpec) -> None:
    """Replace all data of a disk that no guest has open. What it has gained in size since reads as zeros."""
    source, inside = snapshot_source(volume, snapshot)
    await qemu_img.convert(source, disk, snapshot=inside)
    copied_bytes = await _size_in_ceph(volume.path, snapshot) if is_rbd(volume.path) else volume.size_bytes
    try:
        gained_bytes = await in_storage_thread(disk.path, disk_size, Path(disk.path), disk.format) - copied_bytes
    except OSError as error:
        raise HostError("volume-lost", f"cannot read the disk {disk.path}: {error.strerror}") from error
    if gained_bytes > 0:
        zeros = _described({"file": {"driver": "null-co", "size": gained_bytes, "read-zeroes": True}})
        await qemu_img.convert(zeros, _range_of(disk, copied_bytes, gained_bytes))


def snapshot_source(volume: VolumeSpec, snapshot: str) -> tuple[DiskSpec | qemu_img.Image, str]:
    """Return what qemu-img reads for a snapshot, and its name if it is inside that."""
    if volume.format == "raw" and not is_rbd(volume.path):  # DRBD's metadata may follow the data
        return _range_of(volume, 0, volume.size_bytes), ""
    return DiskSpec(volume.path, volume.format, ""), snapshot


async def _size_in_ceph(path: str, snapshot: str) -> int:
    """A snapshot on Ceph has its own size. QEMU reads one in a file in the last size of that, with zeros at its end."""
    described = await qemu_img.describe(path, "raw")
    sizes = (each["vm-state-size"] for each in described.get("snapshots", ()) if each["name"] == snapshot)
    return int(next(sizes, described["virtual-size"]))  # QEMU's driver puts it into that field


def _range_of(disk: DiskSpec | VolumeSpec, offset: int, size_bytes: int) -> qemu_img.Image:
    file = qemu_img.node_options(disk.path)
    return _described({"offset": offset, "size": size_bytes, "file": {"driver": disk.format, "file": file}})


def _described(options: dict[str, object]) -> qemu_img.Image:
    """Return a raw disk whose name is a description in QEMU's JSON syntax."""
    return qemu_img.Image(f"json:{msgspec.json.encode(options).decode()}", "raw")
