"""Reads disks, RAID arrays and the layers between them from sysfs, which neither wakes a disk nor waits for one."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final, Literal

from msgspec.structs import replace

from girginosvm.core.host.disk_types import ScannedArray, ScannedDisk

SYSFS: Final = Path("/sys")
_SECTOR_BYTES: Final = 512
_DISK_NAME: Final = re.compile(r"(sd|vd|xvd)[a-z]+|nvme\d+n\d+|mmcblk\d+")
# Vendors and models of hypervisors, clouds and software iSCSI targets.
_VIRTUAL: Final = re.compile(r"qemu|vmware|vbox|virtual|persistentdisk|nvme_card|elastic block|lio-org", re.IGNORECASE)
_OFFLINE_STATES: Final = ("offline", "transport-offline", "dead")
_SPARE_DISKS: Final = {"raid4": 1, "raid5": 1, "raid6": 2}  # how many disks a level can lose


def read_text(path: Path) -> str:
    """Return the printable text of an attribute, with single blanks; empty if it is missing."""
    try:
        return " ".join(re.sub(rb"[^!-~]", b" ", path.read_bytes()).decode().split())
    except OSError:
        return ""


def read_number(path: Path) -> int:
    """Return the first number of an attribute; 0 if it is missing."""
    match = re.match(r"\d+", read_text(path))
    return int(match[0]) if match else 0


def list_disks(sysfs: Path = SYSFS) -> list[ScannedDisk]:
    """Return the physical disks without their SMART values. Empty drives and USB sticks are left out."""
    disks = [
        _describe_disk(device)
        for device in sorted(sysfs.glob("block/*"))
        if _DISK_NAME.fullmatch(device.name) and read_number(device / "size") and not _is_stick(device)
    ]
    # Each path to a disk of a SAN is a device, and cheap enclosures give all disks one serial number.
    counts = Counter(disk.key for disk in disks)
    return [replace(disk, key=f"{disk.name} {disk.key}") if counts[disk.key] > 1 else disk for disk in disks]


def _is_stick(device: Path) -> bool:
    """Hot-plug bays count as removable too. The media of a BMC are on USB."""
    return read_text(device / "removable") == "1" and "/usb" in str(device.resolve())


def _describe_disk(device: Path) -> ScannedDisk:
    vendor = read_text(device / "device/vendor")
    model = read_text(device / "device/model")
    if model and vendor not in ("", "ATA") and not model.startswith(vendor):
        model = f"{vendor} {model}"
    serial = read_text(device / "device/serial") or read_text(device / "serial") or _scsi_serial(device)
    media: Literal["hdd", "ssd", "nvme", "virtual"]
    if device.name.startswith(("vd", "xvd")) or _VIRTUAL.search(model):
        media = "virtual"
    elif device.name.startswith("nvme"):
        media = "nvme"
    else:
        media = "hdd" if read_number(device / "queue/rotational") else "ssd"
    return ScannedDisk(
        key=read_text(device / "wwid") or read_text(device / "device/wwid") or serial or device.name,
        name=device.name,
        model=model,
        serial=serial,
        media=media,
        size_bytes=read_number(device / "size") * _SECTOR_BYTES,
        is_offline=read_text(device / "device/state") in _OFFLINE_STATES,
    )


def _scsi_serial(device: Path) -> str:
    """The kernel has a copy of the page with the serial number, which follows a header of four bytes."""
    try:
        return re.sub(rb"[^ -~]", b"", (device / "device/vpd_pg80").read_bytes()[4:]).decode().strip()
    except OSError:
        return ""


def is_suspended(name: str, sysfs: Path = SYSFS) -> bool:
    """Return whether the kernel has put a disk to sleep. Opening it would wake it."""
    return read_text(sysfs / "block" / name / "device/power/runtime_status") == "suspended"


def protocol_of(name: str, sysfs: Path = SYSFS) -> str:
    """Return the device type for smartctl. It is empty if smartctl has to find it out, which may wake a disk."""
    if name.startswith("nvme"):
        return "nvme"
    return "sat" if read_text(sysfs / "block" / name / "device/vendor") == "ATA" else ""


def list_arrays(sysfs: Path = SYSFS) -> list[ScannedArray]:
    """Return the arrays of software RAID (md(4)), without empty ones and without the containers of firmware RAID."""
    return [
        _describe_array(md)
        for md in sorted(sysfs.glob("block/md*/md"))
        if any(md.glob("dev-*")) and not re.fullmatch(r"external:\w+", read_text(md / "metadata_version"))
    ]


def _describe_array(md: Path) -> ScannedArray:
    level, slots, missing = read_text(md / "level"), read_number(md / "raid_disks"), read_number(md / "degraded")
    faulty = [member / "block" for member in sorted(md.glob("dev-*")) if "faulty" in read_text(member / "state")]
    return ScannedArray(
        name=md.parent.name,
        level=level,
        size_bytes=read_number(md.parent / "size") * _SECTOR_BYTES,
        slots=slots,
        missing=missing,
        has_failed=read_text(md / "array_state") in ("inactive", "broken")
        or missing > _SPARE_DISKS.get(level, max(slots - 1, 0)),
        is_rebuilding=read_text(md / "sync_action") == "recover",
        faulty_disks=tuple(device.name for member in faulty for device in layers_below(member) if is_disk(device)),
    )


def is_disk(device: Path) -> bool:
    """Return whether a directory of sysfs is that of a physical disk that is still there."""
    return bool(_DISK_NAME.fullmatch(device.name)) and device.exists()


def layers_below(link: Path) -> Iterator[Path]:
    """Yield the directory of a block device, and those of all devices that hold its data: through partitions, device
    mapper, RAID and DRBD. That of a device which has vanished does not exist, but an array hides such a member."""
    device = link.resolve()
    yield device
    if (device / "partition").exists():
        yield from layers_below(device.parent)
    for slave in sorted(device.glob("slaves/*")):
        if slave.exists() or not (device / "md/degraded").exists():
            yield from layers_below(slave)
