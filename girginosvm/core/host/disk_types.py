"""Data types of a scan of a host's physical disks, RAID arrays and file systems."""

from __future__ import annotations

from typing import Literal

import msgspec

# Why a disk has no SMART values. ``unsupported``: it has none. ``no-program``: smartctl is not installed.
SmartGap = Literal["", "asleep", "unsupported", "no-program", "timeout", "unreadable"]


class SmartValues(msgspec.Struct, frozen=True, kw_only=True):
    """What a disk says about itself; null where it says nothing.

    ``passed``: its self-assessment. ``critical_warning``: the bits of an NVMe disk. ``used_percent``: of its rated
    life. ``media_errors``: reads and writes that it could not correct.
    """

    passed: bool | None = None
    critical_warning: int | None = None
    spare_percent: int | None = None
    min_spare_percent: int | None = None
    used_percent: int | None = None
    reallocated_sectors: int | None = None
    pending_sectors: int | None = None
    media_errors: int | None = None
    temperature_c: int | None = None
    max_temperature_c: int | None = None
    power_on_hours: int | None = None


class ScannedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A physical disk. Its ``key`` stays when the kernel gives it another ``name``, such as sdb for sda."""

    key: str
    name: str
    model: str = ""
    serial: str = ""
    media: Literal["hdd", "ssd", "nvme", "virtual"]
    size_bytes: int
    is_offline: bool = False
    smart: SmartValues | None = None
    smart_gap: SmartGap = ""
    smart_error: str = ""  # the message of smartctl


class ScannedArray(msgspec.Struct, frozen=True, kw_only=True):
    """An array of the kernel's software RAID. ``faulty_disks``: names of disks that it no longer uses."""

    name: str
    level: str
    size_bytes: int = 0
    slots: int
    missing: int = 0
    has_failed: bool = False
    is_rebuilding: bool = False
    faulty_disks: tuple[str, ...] = ()


class Space(msgspec.Struct, frozen=True, kw_only=True):
    """The space of a file system, volume group or thin pool."""

    capacity_bytes: int
    free_bytes: int
    inodes: int = 0  # 0: their number has no limit
    free_inodes: int = 0
    metadata_percent: int | None = None  # of a thin pool
    is_read_only: bool = False


class ScannedPlace(msgspec.Struct, frozen=True, kw_only=True):
    """A directory, pool or block device, and the names of the disks and arrays below it.

    ``lacks_device``: one that it needs has vanished. ``error``: why it could not be examined.
    """

    disks: tuple[str, ...] = ()
    arrays: tuple[str, ...] = ()
    lacks_device: bool = False
    space: Space | None = None
    error: str = ""


class IoError(msgspec.Struct, frozen=True):
    """A failed read or write in the kernel's log. ``number`` grows with each line, until the next boot."""

    number: int
    disk: str
    age_ms: int


class ScanOrder(msgspec.Struct, frozen=True):
    """What to examine besides the disks. ``pools`` are measured. Of ``volumes``, which are block devices or
    directories, only the disks are looked up. ``timeout_s`` applies to each disk and each path."""

    pools: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    timeout_s: float = 10.0


class DiskScan(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a scan. ``places`` has each path of the order. ``kernel_log_error``: why it cannot be read."""

    boot_id: str
    disks: tuple[ScannedDisk, ...] = ()
    arrays: tuple[ScannedArray, ...] = ()
    places: dict[str, ScannedPlace] = {}
    io_errors: tuple[IoError, ...] = ()
    kernel_log_error: str = ""
