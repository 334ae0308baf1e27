"""What a node remembers of its disks from one scan to the next, also across a boot. Pure.

One scan cannot tell that a disk has vanished, what a sleeping disk last said, or which disk had a name when the kernel
logged an error under it.
"""

from __future__ import annotations

from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.host.disk_types import DiskScan, ScannedDisk, SmartValues
from girginosvm.features.storage.health.layout import Layout

DAY_MS: Final = 24 * 3600 * 1000
# After a boot without a disk, it takes a moment until its pool is known to be missing.
FORGET_AFTER_MS: Final = 10 * 60 * 1000


class KnownDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk as it was last seen, and the paths that depend on it.

    ``smart``: the last values that it has given. ``needed_at_ms``: when it was last there, or missed.
    """

    disk: ScannedDisk
    paths: tuple[str, ...] = ()
    smart: SmartValues | None = None
    smart_at_ms: int = 0
    io_errors: int = 0
    io_error_at_ms: int = 0
    is_present: bool = True
    is_missed: bool = False
    needed_at_ms: int = 0


class History(msgspec.Struct, frozen=True):
    """The disks by key. ``last_error``: the number of the last I/O error that was counted in the boot ``boot_id``."""

    disks: dict[str, KnownDisk] = {}
    boot_id: str = ""
    last_error: int = -1


def remember(history: History, scan: DiskScan, layout: Layout, now_ms: int) -> History:
    """Add a scan. A disk that has vanished is missed as long as a path that depended on it is not whole again."""
    broken = _broken_paths(scan, layout)
    away = {pool.path for pool in layout.pools if pool.is_away}  # what is at their paths is not the pool
    present = {disk.key for disk in scan.disks}
    # A broken path may no longer show its disks, so they keep it, unless a disk that has vanished explains it.
    kept = broken.difference(*(known.paths for key, known in history.disks.items() if key not in present))
    disks = {}
    for disk in scan.disks:
        known = history.disks.get(disk.key) or KnownDisk(disk=disk)
        paths = {path for path, place in scan.places.items() if disk.name in place.disks} - away
        known = replace(known, disk=disk, paths=tuple(sorted(paths | kept.intersection(known.paths))))
        if disk.smart:
            known = replace(known, smart=disk.smart, smart_at_ms=now_ms)
        elif known.smart:  # smartctl has given the whole name
            known = replace(known, disk=replace(disk, model=history.disks[disk.key].disk.model))
        disks[disk.key] = replace(known, is_present=True, is_missed=False, needed_at_ms=now_ms)
    for key, known in history.disks.items():
        if key in disks:
            continue
        if not broken.isdisjoint(known.paths):
            disks[key] = replace(known, is_present=False, is_missed=True, needed_at_ms=now_ms)
        elif known.is_present or known.is_missed:
            disks[key] = replace(known, is_present=False, is_missed=False, needed_at_ms=now_ms)
        elif now_ms - known.needed_at_ms < FORGET_AFTER_MS:
            disks[key] = known
    return _count_errors(history, scan, disks, now_ms)


def _broken_paths(scan: DiskScan, layout: Layout) -> set[str]:
    degraded = {a.name for a in scan.arrays if a.has_failed or (a.missing and not a.is_rebuilding)}
    return {pool.path for pool in layout.pools if pool.is_away} | {
        path
        for path, place in scan.places.items()
        if place.lacks_device or place.error or not degraded.isdisjoint(place.arrays)
    }


def _count_errors(history: History, scan: DiskScan, disks: dict[str, KnownDisk], now_ms: int) -> History:
    """A new error belongs to the disk that had its name at the last scan, so that a new disk inherits none."""
    is_same_boot = scan.boot_id == history.boot_id
    last_error = history.last_error if is_same_boot else -1
    keys = {disk.name: disk.key for disk in scan.disks}
    if is_same_boot:
        keys |= {known.disk.name: key for key, known in history.disks.items() if known.is_present}
    for key, known in disks.items():
        if now_ms - known.io_error_at_ms >= DAY_MS:
            disks[key] = replace(known, io_errors=0)
    for error in scan.io_errors:
        if error.number > last_error and error.age_ms < DAY_MS and error.disk in keys:
            known = disks[keys[error.disk]]
            disks[keys[error.disk]] = replace(
                known, io_errors=known.io_errors + 1, io_error_at_ms=now_ms - error.age_ms
            )
    return History(disks, scan.boot_id, max([last_error, *(error.number for error in scan.io_errors)]))
