"""The process ``girginosvm __scan-disks RUNTIME_DIRECTORY``: reads an order from its standard input, and writes the
scan to its standard output. It only reads the host, and ends in time although a disk hangs."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
from pathlib import Path
from typing import Final, NoReturn

import msgspec

from girginosvm.core.host.disk_types import DiskScan, IoError, ScannedArray, ScannedDisk, ScannedPlace, ScanOrder
from girginosvm.hypervisor.disks import block_devices, guest_devices, kernel_log, places, smart

_MAX_PARALLEL: Final = 32


def main(words: list[str]) -> NoReturn:
    """Run one scan."""
    order = msgspec.json.decode(sys.stdin.buffer.read(), type=ScanOrder)
    locks = Path(words[0], "disks")
    locks.mkdir(mode=0o700, parents=True, exist_ok=True)
    result = asyncio.new_event_loop().run_until_complete(scan(order, locks))
    with contextlib.suppress(ConnectionError):  # the agent may have given up
        sys.stdout.buffer.write(msgspec.json.encode(result) + b"\n")
        sys.stdout.buffer.flush()
    os._exit(0)  # without waiting for threads and programs that hang


async def scan(order: ScanOrder, locks: Path) -> DiskScan:
    """Examine all disks and places at the same time."""
    disks, found = await asyncio.gather(_read_disks(locks, order.timeout_s), _examine_places(order))
    errors: list[IoError] = []
    log_error = ""
    try:
        errors = kernel_log.read_io_errors()
    except OSError as error:
        log_error = f"/dev/kmsg: {error.strerror}"
    return DiskScan(
        boot_id=block_devices.read_text(Path("/proc/sys/kernel/random/boot_id")),
        disks=tuple(disks),
        arrays=tuple(arrays_of_host()),
        places=found,
        io_errors=tuple(errors),
        kernel_log_error=log_error,
    )


def arrays_of_host(sysfs: Path = block_devices.SYSFS) -> list[ScannedArray]:
    """Return the RAID arrays, except those of guests, which a host without our udev rule has assembled."""
    arrays = block_devices.list_arrays(sysfs)
    return [array for array in arrays if not guest_devices.has_only_guest_data(sysfs / "block" / array.name)]


async def _read_disks(locks: Path, timeout_s: float) -> list[ScannedDisk]:
    slots = asyncio.Semaphore(_MAX_PARALLEL)

    async def read(disk: ScannedDisk) -> ScannedDisk:
        async with slots:
            return await smart.read_smart(disk, locks, timeout_s)

    return await asyncio.gather(*map(read, block_devices.list_disks()))


async def _examine_places(order: ScanOrder) -> dict[str, ScannedPlace]:
    mounts, paths = places.read_mounts(), list(dict.fromkeys((*order.pools, *order.volumes)))
    found = await asyncio.gather(
        *(places.examine(path, mounts, order.timeout_s, is_pool=path in order.pools) for path in paths)
    )
    return dict(zip(paths, found, strict=True))
