"""Lists and removes the devices of the volumes on a LUN. That needs only the kernel, so it works with a closed gate."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.storage.lun import lun_pool_path, wwid_of
from girginosvm.core.system import linux_calls
from girginosvm.hypervisor.disks import guest_devices
from girginosvm.hypervisor.disks.block_devices import read_text
from girginosvm.hypervisor.lun import devices, mapper, programs
from girginosvm.hypervisor.pool_disks.inventory import open_devices

# Guests, and the programs that open a disk for a moment on behalf of the host. The kernel cuts names at 15 letters.
_SPARED: Final = re.compile(r"qemu-(system.*|kvm)|libvirtd|virtqemud|systemd(-udevd)?|\(udev-worker\)")
# udev and libvirt open a device for a moment. ``dmsetup --retry`` would wait 5 s for each one that a guest has.
_REMOVE_PAUSES_S: Final = (0.02, 0.05, 0.1, 0.2)


class Device(NamedTuple):
    """The device of a volume. One without a table is left of an activation that was killed."""

    is_open: bool
    has_table: bool


def mapped_name(path: str) -> str:
    """Return the name in device mapper of a volume. For the path of a pool, return how all its names begin."""
    return "-".join(name.replace("-", "--") for name in lvm_names(path))


def list_devices(wwid: str) -> dict[str, Device]:
    """Return the devices of a LUN's volumes by path."""
    pool = lun_pool_path(wwid)
    prefix = mapped_name(pool)
    found = {name.removeprefix(prefix): mapper.describe(name) for name in mapper.names() if name.startswith(prefix)}
    return {
        f"{pool}/{name.replace('--', '-')}": Device(device.users > 0, bool(device.targets))
        for name, device in sorted(found.items())
        if device and not name.startswith("-")  # that would be a volume of a LUN whose WWID goes on after a hyphen
    }


async def remove(path: str) -> bool:
    """Remove the device of a volume, if it has one. Returns False while a program has it open."""
    name = mapped_name(path)
    for pause_s in (*_REMOVE_PAUSES_S, 0):
        if (device := mapper.describe(name)) and not device.users:
            output = await programs.run("dmsetup", "remove", name, ends_with_us=True)
            if (device := mapper.describe(name)) and "busy" not in output.err:
                raise programs.failure(wwid_of(path), "dmsetup remove", output.reason)
        if device is None:
            _remove_link(Path(path))
            return True
        await guest_devices.release([path])
        await asyncio.sleep(pause_s)
    return False


def _remove_link(link: Path) -> None:
    """On a host without udev, LVM has made the link. It must not lead to the next device that gets the same number."""
    with contextlib.suppress(OSError):
        link.unlink()
        link.parent.rmdir()


def kill_users(path: str) -> None:
    """Kill the programs that have a volume open, except guests and the services of the host."""
    name = mapped_name(path)
    if (directory := devices.find_mapped(name)) is None:
        return
    files = (f"/dev/{directory.name}", f"/dev/mapper/{name}")
    for process in Path("/proc").glob("[0-9]*"):
        if int(process.name) in (1, os.getpid()):
            continue
        with contextlib.suppress(OSError):  # it has ended, or has more rights than we have
            handle = linux_calls.pidfd_open(int(process.name))  # so that no later process with its ID is hit
            try:
                if any(file in files for file in open_devices(process)) and not _is_spared(process):
                    linux_calls.pidfd_send_signal(handle, signal.SIGKILL)
            finally:
                os.close(handle)


def _is_spared(process: Path) -> bool:
    """A program can change its name, so that of its executable counts too."""
    executable = Path(os.readlink(process / "exe").removesuffix(" (deleted)")).name
    return any(_SPARED.fullmatch(name) for name in (executable, read_text(process / "comm")))
