"""The driver of pools on LVM: disks are logical volumes, in a volume group or in a thin pool.

Ours are named after their VM and have the tag ``girginosvm``. All others are left alone. A volume that is being filled
has a second tag, which one change of LVM's metadata removes when all data is on the disk.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.host_types import ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor.disks import guest_devices
from girginosvm.hypervisor.process import run
from girginosvm.hypervisor.storage import lvm
from girginosvm.hypervisor.storage.lvm_growth import SCRATCH_IN_USE
from girginosvm.hypervisor.storage.qemu_img import Conversion, disk_image, qemu_img

_SECTOR_BYTES: Final = 512
# How lvcreate and qemu-img say that there is no space.
_FULL_PHRASES: Final = ("insufficient free space", "reached threshold", "No space left")


class LvmVolumes:
    """The interface ``PoolDriver`` for paths below /dev."""

    def __init__(self) -> None:
        self._building: set[str] = set()

    async def read_marker(self, place: str) -> str | None:
        """Return the UUID of a volume group, or None if the host does not have it."""
        return await lvm.group_uuid(lvm_names(place)[0])

    async def write_marker(self, place: str) -> str:
        """Return the UUID of a volume group. Raises HostError ``volume-group-missing``."""
        return (await lvm.find_pool(place)).filesystem

    async def list_disks(self, place: str) -> frozenset[str]:
        """Return the paths of all logical volumes of a volume group."""
        return frozenset(volume.path for volume in await lvm.list_volumes(lvm_names(place)[0]))

    async def require_pool(self, path: str) -> None:
        """Raise HostError ``volume-group-missing`` or ``thin-pool-missing``, unless the pool exists."""
        await lvm.find_pool(path)

    async def facts(self, path: str) -> PoolFacts:
        """Return free space and capacity, for a thin pool those of its data."""
        try:
            return await lvm.find_pool(path)
        except HostError as error:
            return PoolFacts(path, 0, 0, error.detail)

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        """Return our finished volumes, ordered by path. Thin ones use no space of the volume group itself."""
        group, thin_pool = lvm_names(path)
        return tuple(
            ObservedVolume(
                volume.path, volume.size_bytes, volume.allocated_bytes if volume.thin_pool == thin_pool else 0, "raw"
            )
            for volume in await lvm.list_volumes(group)
            if volume.is_ours and not volume.is_incomplete and thin_pool in ("", volume.thin_pool)
            if only is None or volume.path in only
        )

    async def ensure(self, spec: VolumeSpec) -> None:
        """Create the volume unless it exists. Raises HostError ``disk-full`` and leaves no volume then."""
        (group, name), (pool_group, thin_pool) = lvm_names(spec.path), lvm_names(spec.pool)
        if not name or group != pool_group or spec.format != "raw":
            raise HostError("volume-failed", f"{spec.path} cannot be a {spec.format} disk in the pool {spec.pool!r}")
        self._building.add(spec.path)
        try:
            if spec.origin:
                await _create_snapshot(spec, thin_pool)
            elif await _create(spec, thin_pool):
                await _fill_or_remove(spec, is_zero=bool(thin_pool))
        except HostError as error:
            if any(phrase in error.detail for phrase in _FULL_PHRASES):
                detail = f"the storage pool {spec.pool} is full; {name} was not created"
                raise HostError("disk-full", detail) from error
            raise
        finally:
            self._building.discard(spec.path)

    async def remove(self, path: str) -> None:
        """Delete the volume, if it exists. The blocks of a thin one are discarded, so that an SSD can reuse them.

        The snapshots that it keeps for backups go first, so that none is left after a crash."""
        volumes = await lvm.list_volumes(lvm_names(path)[0])
        for snapshot in volumes:
            if snapshot.backup_of and snapshot.backup_of[0] == path:
                with contextlib.suppress(HostError):  # the reconciler of these snapshots tries again
                    await lvm.remove(snapshot)
        volume = next((each for each in volumes if each.path == path), None)
        if volume is None:
            return
        lvm.require_ours(volume)
        if volume.has_thick_snapshots:
            detail = f"{path} has snapshots that girginosvm did not create; delete them first (lvs shows them)"
            raise HostError("volume-failed", detail)
        if volume.thin_pool and not volume.is_open:
            with contextlib.suppress(HostError):
                await run("blkdiscard", path, timeout_s=lvm.time_limit_s(volume.size_bytes))
        await lvm.remove(volume)

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        """Delete unfinished volumes, except those in progress. Only this process creates volumes.

        The host also gives up the arrays of guests that it has assembled before an upgrade, or early in its boot.
        """
        group, thin_pool = lvm_names(path)
        removed, volumes = [], await lvm.list_volumes(group)
        await guest_devices.release([volume.path for volume in volumes if volume.is_ours and volume.is_open])
        for volume in volumes:
            is_leftover = volume.is_ours and volume.is_incomplete and volume.path not in self._building | SCRATCH_IN_USE
            if is_leftover and volume.thin_pool == thin_pool:
                await lvm.remove(volume)
                removed.append(volume.path)
        return tuple(removed)


async def _create(spec: VolumeSpec, thin_pool: str) -> bool:
    """Create an incomplete volume, in place of one that a crash has left. Returns False when a complete one exists."""
    size_bytes = -(-spec.size_bytes // _SECTOR_BYTES) * _SECTOR_BYTES
    try:
        await lvm.create(spec.path, thin_pool, size_bytes)
    except HostError:
        existing = await lvm.find_volume(spec.path)
        if existing is None:
            raise
        if not existing.is_incomplete:
            _check_existing(existing, spec)
            return False
        await lvm.remove(existing)
        await lvm.create(spec.path, thin_pool, size_bytes)
    return True


async def _create_snapshot(spec: VolumeSpec, thin_pool: str) -> None:
    if not thin_pool:
        raise HostError("snapshot-unsupported", f"{spec.origin} cannot have snapshots: it is not in a thin pool")
    try:
        await lvm.create_snapshot(spec.path, spec.origin)
    except HostError:
        existing = await lvm.find_volume(spec.path)
        if existing is None:
            raise
        _check_existing(existing, spec)


async def _fill_or_remove(spec: VolumeSpec, *, is_zero: bool) -> None:
    """Complete a new volume, or delete it after an error or a cancellation."""
    is_complete = False
    try:
        await _fill(spec, is_zero=is_zero)
        await lvm.mark_complete(spec.path)
        is_complete = True
    finally:
        if not is_complete:
            with contextlib.suppress(HostError):
                volume = await lvm.find_volume(spec.path)
                if volume is not None and volume.is_incomplete:
                    await lvm.remove(volume)


async def _fill(spec: VolumeSpec, *, is_zero: bool) -> None:
    """Fill a new volume with zeros, unless it ``is_zero``, then copy the image onto it. Its blocks can have data of
    volumes that were deleted."""
    if not is_zero:
        await lvm.fill_with_zeros(spec.path, spec.size_bytes)
    await copy_image(spec)
    try:
        await asyncio.to_thread(fsync_path, Path(spec.path))
    except OSError as error:
        raise disk_error("volume-failed", spec.path, error) from error


async def copy_image(spec: VolumeSpec) -> None:
    """Copy the image of a new volume, if it has one, onto the zeros of that volume, without a flush."""
    if spec.base:
        image, disk = disk_image(spec.base, spec.base_format), disk_image(spec.path, "raw")
        await qemu_img(
            *Conversion(source=image, target=disk, into="zeros", cache=None, output="quiet").arguments(),
            writes_bytes=spec.size_bytes + GIB,
            timeout_s=lvm.time_limit_s(spec.size_bytes),
        )


def _check_existing(volume: lvm.LogicalVolume, spec: VolumeSpec) -> None:
    """An existing volume is kept, since it may hold data."""
    lvm.require_ours(volume)
    if volume.size_bytes < spec.size_bytes:
        raise HostError(
            "volume-smaller",
            f"the existing disk {volume.path} has {format_size(volume.size_bytes)}, but "
            f"{format_size(spec.size_bytes)} are needed",
        )
