"""Finds the disks below a directory, a block device or a pool on LVM, and measures the space of pools."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.disk_types import ScannedPlace, Space
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.hypervisor.disks.block_devices import SYSFS, is_disk, layers_below
from girginosvm.hypervisor.storage import lvm


class Mount(NamedTuple):
    """A line of /proc/self/mountinfo. ``number``: major:minor. ``options``: those of the whole file system."""

    point: str
    number: str
    source: str
    options: tuple[str, ...]


def read_mounts() -> list[Mount]:
    """Return all mounts, the later ones last (proc_pid_mountinfo(5))."""
    mounts = []
    for line in Path("/proc/self/mountinfo").read_text(errors="surrogateescape").split("\n")[:-1]:
        fields = [re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), word) for word in line.split(" ")]
        mounts.append(Mount(fields[4], fields[2], fields[-2], tuple(fields[-1].split(","))))
    return mounts


async def examine(path: str, mounts: list[Mount], timeout_s: float, *, is_pool: bool) -> ScannedPlace:
    """Return what is below a path. A file system or volume group that does not answer gives an ``error``."""
    if path.startswith("/dev/") and not is_pool:
        return _summarize(_below_device(path, mounts))
    working = asyncio.ensure_future(
        _examine_lvm(path, mounts) if path.startswith("/dev/") else _in_thread(lambda: _examine_directory(path, mounts))
    )
    await asyncio.wait([working], timeout=timeout_s)
    try:
        if working.done():
            return working.result()
        reason = f"no answer within {timeout_s:g} s"
    except HostError as error:
        reason = error.detail
    except OSError as error:
        reason = error.strerror or str(error)
    # A disk that hangs is when its pools and VMs matter most, so they are looked up without touching it.
    below = _below_group(path, mounts) if path.startswith("/dev/") else _below_mount(_mount_of(path, mounts), mounts)
    return replace(_summarize(below), error=reason)


async def _in_thread[T](work: Callable[[], T]) -> T:
    """Each call has a thread of its own, so that those which hang delay no others."""
    result: Future[T] = Future()

    def run() -> None:
        try:
            result.set_result(work())
        except Exception as error:
            result.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return await asyncio.wrap_future(result)


def _examine_directory(path: str, mounts: list[Mount]) -> ScannedPlace:
    mount, usage = _mount_of(os.path.realpath(path), mounts), os.statvfs(path)
    space = Space(
        capacity_bytes=usage.f_blocks * usage.f_frsize,
        free_bytes=usage.f_bavail * usage.f_frsize,
        inodes=usage.f_files,
        free_inodes=usage.f_favail,
        is_read_only=mount is not None and not {"ro", "emergency_ro"}.isdisjoint(mount.options),
    )
    return replace(_summarize(_below_mount(mount, mounts)), space=space)


async def _examine_lvm(path: str, mounts: list[Mount]) -> ScannedPlace:
    group, name = lvm_names(path)
    facts, thin_pool = await lvm.find_pool(path), await lvm.find_volume(path) if name else None
    metadata = thin_pool.metadata_percent if thin_pool else ""
    space = Space(
        capacity_bytes=facts.capacity_bytes,
        free_bytes=facts.free_bytes,
        metadata_percent=int(float(metadata)) if metadata else None,
    )
    if metadata:  # an active thin pool need not use all disks of its group
        return replace(_summarize(_below_group(path, mounts)), space=space)
    devices = await lvm.physical_volumes(group)
    place = _summarize(layer for device in devices for layer in _below_device(device, mounts))
    return replace(place, space=space, lacks_device=place.lacks_device or "" in devices)


def _summarize(layers: Iterable[Path]) -> ScannedPlace:
    devices = sorted(set(layers))
    return ScannedPlace(
        disks=tuple(device.name for device in devices if is_disk(device)),
        arrays=tuple(device.name for device in devices if (device / "md").is_dir()),
        lacks_device=not all(device.exists() for device in devices),
    )


def _mount_of(path: str, mounts: list[Mount]) -> Mount | None:
    above = [mount for mount in reversed(mounts) if f"{path}/".startswith(mount.point.rstrip("/") + "/")]
    return max(above, key=lambda mount: len(mount.point), default=None)


def _below_mount(mount: Mount | None, mounts: list[Mount]) -> Iterator[Path]:
    if mount is None:
        return
    others = [other for other in mounts if other.number != mount.number]  # a loop device can be mounted over its file
    if not mount.number.startswith("0:"):
        yield from _below_link(SYSFS / "dev/block" / mount.number, others)
    elif mount.source.startswith("/dev/"):  # btrfs has numbers of its own
        yield from _below_device(mount.source, others)


def _below_device(path: str, mounts: list[Mount]) -> Iterator[Path]:
    with contextlib.suppress(OSError):  # such as a logical volume that is not active
        if number := os.stat(path).st_rdev:
            yield from _below_link(SYSFS / f"dev/block/{os.major(number)}:{os.minor(number)}", mounts)


def _below_group(pool: str, mounts: list[Mount]) -> Iterator[Path]:
    """Yield the layers below the active volumes of a volume group, or below one thin pool. Device mapper calls a volume
    GROUP-NAME, with each hyphen of both names doubled."""
    group, name = (re.escape(part.replace("-", "--")) for part in lvm_names(pool))
    pattern = re.compile(f"{group}-{name}_t(data|meta)" if name else f"{group}-[^-].*")
    for file in SYSFS.glob("block/dm-*/dm/name"):
        with contextlib.suppress(OSError):
            if pattern.fullmatch(file.read_text().strip()):
                yield from _below_link(file.parent.parent, mounts)


def _below_link(link: Path, mounts: list[Mount]) -> Iterator[Path]:
    """As ``layers_below``, and on through the files of loop devices."""
    for device in layers_below(link):
        yield device
        with contextlib.suppress(OSError):
            file = (device / "loop/backing_file").read_text(errors="surrogateescape").rstrip("\n")
            is_device = file.startswith("/dev/")
            yield from _below_device(file, mounts) if is_device else _below_mount(_mount_of(file, mounts), mounts)
