"""Lists the disks and RAID arrays of the host, with what the kernel knows against their use. No disk is opened."""

from __future__ import annotations

import contextlib
import hashlib
import os
import re
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.storage.pool_disks import MIN_DISK_BYTES, HostDisk
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.disks import block_devices
from girginosvm.hypervisor.disks.block_devices import SYSFS, read_number, read_text
from girginosvm.hypervisor.disks.scan import arrays_of_host

# The ID of a disk without a serial number begins with this. It holds until the disk is pulled or the host boots.
TEMPORARY: Final = "boot-"
_PROC: Final = Path("/proc")
_MAX_ID_LENGTH: Final = 64
# These programs look at every disk for a moment.
_SCANNERS: Final = re.compile(r"\(udev-worker\)|systemd-udevd|smartctl|smartd|blkid|wipefs|(lv|vg|pv)[a-z]+")


def host_id() -> str:
    """Return an ID of this host that stays when it boots or joins another cluster."""
    return hashlib.sha256(read_text(Path("/etc/machine-id")).encode()).hexdigest()[:16]


def list_devices(sysfs: Path = SYSFS) -> list[HostDisk]:
    """Return all disks and arrays. One without a ``reason`` may still have data, or a user."""
    found = [
        HostDisk(
            id=_identify(sysfs / "block" / disk.name, disk.serial),
            name=disk.name,
            size_bytes=disk.size_bytes,
            model=disk.model,
            serial=disk.serial,
            reason=phrase("it is offline") if disk.is_offline else None,
        )
        for disk in block_devices.list_disks(sysfs)
    ] + [
        HostDisk(
            id=_identify(sysfs / "block" / array.name, ""),
            name=array.name,
            size_bytes=array.size_bytes,
            model=array.level,
            reason=phrase("it is offline") if array.has_failed else None,
        )
        for array in arrays_of_host(sysfs)
    ]
    counts = Counter(disk.id for disk in found)
    return [
        replace(
            disk,
            sector_bytes=read_number(sysfs / "block" / disk.name / "queue/logical_block_size"),
            reason=disk.reason or _find_reason(sysfs / "block" / disk.name, disk, is_unique=counts[disk.id] == 1),
        )
        for disk in found
    ]


def _identify(device: Path, serial: str) -> str:
    """Return an ID that can be typed on a command line."""
    known = next(filter(None, (read_text(device / name) for name in ("wwid", "device/wwid", "md/uuid"))), serial)
    if not known:  # the kernel gives no sequence number twice
        return f"{TEMPORARY}{read_text(_PROC / 'sys/kernel/random/boot_id')[:8]}-{read_text(device / 'diskseq')}"
    text = re.sub(r"[^A-Za-z0-9._-]+", "_", known)
    return text if len(text) <= _MAX_ID_LENGTH else f"{text[:20]}-{hashlib.sha256(known.encode()).hexdigest()[:16]}"


def _find_reason(device: Path, disk: HostDisk, *, is_unique: bool) -> Message | None:
    if partitions := sorted(file.parent.name for file in device.glob("*/partition")):
        return phrase("it has partitions: {names}", names=", ".join(partitions))
    if holders := sorted(read_text(holder / "dm/name") or holder.name for holder in device.glob("holders/*")):
        return phrase("it is a part of {name}", name=holders[0])
    if not is_unique:
        return phrase("another device has the same ID; this may be a multipath disk")
    if read_number(device / "ro"):
        return phrase("it is read-only")
    return phrase("it is smaller than 1 GiB") if disk.size_bytes < MIN_DISK_BYTES else None


def find_users(vm_disks: Mapping[str, str]) -> dict[str, Message]:
    """Return who uses devices without claiming them in the kernel, by their paths: programs, loop devices and VMs."""
    users: dict[str, Message] = {}
    for process in _PROC.glob("[0-9]*"):
        devices = open_devices(process) if int(process.name) != os.getpid() else []
        if devices and (name := read_text(process / "comm")) and not _SCANNERS.fullmatch(name):
            users |= dict.fromkeys(devices, phrase("the program {name} has it open", name=name))
    for file in SYSFS.glob("block/loop*/loop/backing_file"):
        users[read_text(file)] = phrase("it is a part of {name}", name=file.parents[1].name)
    for path, vm in vm_disks.items():
        if path.startswith("/dev/"):
            users[os.path.realpath(path)] = phrase("it is a disk of VM {name}", name=vm)
    return users


def open_devices(process: Path) -> list[str]:
    """Return the devices that a process has open. The kernel shows none of a process with more rights than ours."""
    paths = []
    with contextlib.suppress(OSError):
        for link in (process / "fd").iterdir():
            with contextlib.suppress(OSError):
                paths.append(os.readlink(link))
    return [path for path in paths if path.startswith("/dev/")]
