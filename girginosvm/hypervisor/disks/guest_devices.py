"""Recognizes the block devices that have a guest's data, and keeps the host's own programs away from them.

A guest can write anything to its disks, such as the members of a RAID array, or a volume group with the name of one of
the host. ``packaging/rpm/12-girginosvm.rules`` hides the same devices from udev.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.disks.block_devices import SYSFS, read_text
from girginosvm.hypervisor.process import run

RULE: Final = "12-girginosvm.rules"
GATE_PREFIX: Final = "gvm.gate."  # and a WWID: the device through which the host uses the LUN of a pool
_RULE_DIRECTORIES: Final = ("etc", "run", "usr/local/lib", "usr/lib")  # the first one that has the file counts
_LVM_SETTINGS: Final = Path("/etc/lvm")
_VM_ID: Final = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
# Device mapper calls a logical volume GROUP-NAME, with each hyphen of both names doubled.
_MAPPED_VOLUME: Final = re.compile("(?:[^-]|--)+-[0-9a-f]{8}(?:--[0-9a-f]{4}){3}--[0-9a-f]{12}--(?:[^-]|--)+")
_RAW_FILE: Final = re.compile(rf".*/{_VM_ID}-[^/]*\.raw(?: \(deleted\))?")
_REPLICATED: Final = re.compile(r"drbd\d{4,}")
_own_filters: dict[tuple[int, ...], str] = {}  # by the times of the files with LVM's settings


def is_guest_device(device: Path) -> bool:
    """Return whether a directory of sysfs is that of a logical volume, loop device or DRBD device of a VM."""
    if device.name.startswith("dm-"):
        return bool(_MAPPED_VOLUME.fullmatch(read_text(device / "dm/name")))
    if device.name.startswith("loop"):
        return bool(_RAW_FILE.fullmatch(read_text(device / "loop/backing_file")))
    return bool(_REPLICATED.fullmatch(device.name))


def has_only_guest_data(link: Path) -> bool:
    """Return whether all data of a block device is on disks of VMs. An array with one disk of the host has more."""
    device = link.resolve()
    if (device / "partition").exists():
        return has_only_guest_data(device.parent)
    if is_guest_device(device):
        return True
    below = list(device.glob("slaves/*"))
    return bool(below) and all(map(has_only_guest_data, below))


def list_holders(sysfs: Path = SYSFS) -> list[tuple[str, str]]:
    """Return each device that the host has built on a disk of a VM, with the name of that disk's volume or file."""
    return [
        (holder.name, read_text(device / "dm/name") or read_text(device / "loop/backing_file") or device.name)
        for device in sorted(sysfs.glob("block/*"))
        if is_guest_device(device)
        for holder in sorted(device.glob("holders/*"))
        if not is_guest_device(holder)
    ]


def lacks_rule(root: Path = Path("/")) -> bool:
    """Return whether udev runs on this host without our rule. An empty file of the same name switches that off."""
    if not (root / "run/udev/control").exists():
        return False
    rules = (root / directory / "udev/rules.d" / RULE for directory in _RULE_DIRECTORIES)
    return not next((read_text(rule) for rule in rules if rule.exists()), "")


async def release(paths: Iterable[str]) -> None:
    """Stop the arrays and logical volumes that the host has found in these disks of VMs, while it lacked the rule.

    That changes no data. The kernel refuses it for one that is in use, for example because somebody has mounted it.
    """
    for holder in await asyncio.to_thread(_holders_of_paths, paths):
        with contextlib.suppress(HostError):
            if (holder / "md").is_dir():
                await run("mdadm", "--stop", f"/dev/{holder.name}")
            elif read_text(holder / "dm/uuid").startswith("LVM-"):
                await run("dmsetup", "remove", "--retry", read_text(holder / "dm/name"))


def _holders_of_paths(paths: Iterable[str]) -> list[Path]:
    """Return what is built on the devices, each one before those below it."""
    found: list[Path] = []
    for path in paths:
        with contextlib.suppress(OSError):
            number = os.stat(path).st_rdev
            found += _holders_of(SYSFS / f"dev/block/{os.major(number)}:{os.minor(number)}")
    return list(reversed(dict.fromkeys(reversed(found))))


def _holders_of(device: Path) -> Iterator[Path]:
    for link in sorted((*device.glob("holders/*"), *device.glob("md*p*/holders/*"))):
        holder = link.resolve()
        if has_only_guest_data(holder):
            yield from _holders_of(holder)
            if not is_guest_device(holder):
                yield holder


async def lvm_options() -> tuple[str, ...]:
    """Return the options with which a program of LVM ignores the loop devices and DRBD devices of VMs, and the LUNs
    of pools, on which it would wait while they have no path. Unlike ``--devices``, that keeps the host's own filter.

    LVM needs none if it has a devices file, as on AlmaLinux. It never looks into logical volumes by default.
    """
    names = await asyncio.to_thread(_devices_that_lvm_reads)
    if not names:
        return ()
    filters = filter(None, (f'"r#^/dev/({"|".join(names)})$#"', await _own_filter()))
    return "--config", f"devices {{ global_filter = [ {', '.join(filters)} ] }}"


def _devices_that_lvm_reads() -> list[str]:
    if path_checks.exists(_LVM_SETTINGS / "devices/system.devices"):
        return []
    devices = (*SYSFS.glob("block/loop*"), *SYSFS.glob("block/drbd*"))
    return sorted({*(device.name for device in devices if is_guest_device(device)), *_lun_names()})


def _lun_names() -> Iterator[str]:
    """Yield patterns for all names below /dev of each gate, and of each multipath device that the host's LVM must not
    read. LVM reads a device if the host's filter accepts any of its names."""
    mapped = {device: read_text(device / "dm/name") for device in SYSFS.glob("block/dm-*")}
    gates = {name for name in mapped.values() if name.startswith(GATE_PREFIX)}
    for device, name in mapped.items():
        uuid = "" if name in gates or _MAPPED_VOLUME.fullmatch(name) else read_text(device / "dm/uuid")
        wwid = uuid.removeprefix("mpath-")
        if name in gates or (wwid != uuid and (GATE_PREFIX + wwid in gates or _is_unused_and_cut_off(device))):
            yield device.name
            yield f"(mapper/|disk/by-id/dm-name-){_pattern(name)}"
            if wwid:
                yield f"disk/by-id/.*{_pattern(wwid[1:])}"  # the link wwn-0x... lacks the first digit


def _is_unused_and_cut_off(multipath: Path) -> bool:
    """This can be the LUN of a pool whose gate is not made yet."""
    states = {read_text(path / "device/state") for path in multipath.glob("slaves/*")}
    return not states & {"running", "live"} and not any(multipath.glob("holders/*"))


def _pattern(name: str) -> str:
    return re.sub(r"[^A-Za-z0-9_-]", ".", name)


async def _own_filter() -> str:
    """Return the patterns of the host's ``global_filter``, which an option replaces."""
    times = tuple(file.stat().st_mtime_ns for file in sorted(_LVM_SETTINGS.glob("*.conf")) if file.exists())
    if times not in _own_filters:
        result = await run("lvmconfig", "devices/global_filter")  # it fails if the host has none
        _own_filters[times] = result.out.partition("=")[2].strip().removeprefix("[").removesuffix("]")
    return _own_filters[times]
