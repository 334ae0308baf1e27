"""Chooses the kernel that GRUB boots, as Debian sets it up.

By default GRUB boots the newest kernel as soon as update-grub has seen it. So a file in /etc/default/grub.d lets it
boot ``saved_entry`` of its environment instead. ``next_entry`` names an entry that GRUB forgets as it boots it.
"""

from __future__ import annotations

import re
import shutil
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, replace_file
from girginosvm.hypervisor.packages import running_system
from girginosvm.hypervisor.packages.apt import grub_menu
from girginosvm.hypervisor.packages.apt.grub_menu import Entry
from girginosvm.hypervisor.process import run_checked

_BOOT: Final = Path("/boot")
_MENU: Final = _BOOT / "grub/grub.cfg"
_ENVIRONMENT: Final = _BOOT / "grub/grubenv"
_DROP_IN: Final = Path("/etc/default/grub.d/zz-girginosvm.cfg")
_SETTINGS: Final = b"""# With this, `girginosvm node upgrade` makes a new kernel the default only after it has worked.
if [ -e /usr/bin/girginosvm ]; then
    GRUB_DEFAULT=saved
    GRUB_SAVEDEFAULT=false
fi
"""
# What grub-probe says of a place to which GRUB cannot write, and the usual name for it.
_READ_ONLY: Final = {"lvm": "LVM", "diskfilter": "RAID", "btrfs": "Btrfs", "zfs": "ZFS"}
_FIRST_ENTRY: Final = "0"
_TIMEOUT_S: Final = 150


def is_usable() -> bool:
    """Return whether GRUB has entries for kernels, and can be told which one to boot next."""
    return "next_entry" in _read(_MENU) and bool(_entries())


async def require_usable() -> None:
    """Raise HostError unless a kernel can be booted once."""
    if not is_usable():
        raise HostError(
            "program-failed",
            "this host cannot try a new kernel, because /boot/grub/grub.cfg has no menu from update-grub. "
            "Run update-grub; without GRUB, add --exclude 'linux-image*' and install kernels by hand",
        )
    if place := await _read_only_place():
        raise HostError(
            "program-failed",
            f"this host cannot try a new kernel, because GRUB cannot write to /boot on {place}. "
            "Add --exclude 'linux-image*', and install kernels by hand",
        )


async def can_boot_once() -> bool:
    """Return whether ``require_usable`` has no objection."""
    return is_usable() and not await _read_only_place()


def require_room() -> None:
    """Raise HostError unless /boot has room for another kernel of the size of the running one, and a quarter more."""
    needed = sum(file.stat().st_size for file in path_checks.glob(_BOOT, f"*-{running_system.kernel()}")) * 5 // 4
    if shutil.disk_usage(_BOOT).free < needed:
        raise HostError(
            "program-failed",
            f"/boot has no room for another kernel, which needs {(needed >> 20) + 1} MiB. "
            "Remove old kernels on the host: apt autoremove",
        )


def default_kernel() -> str:
    """Return the kernel that GRUB boots by default, or an empty text if that is unknown."""
    text = _read(_MENU)
    choice = grub_menu.default_setting(text).replace(grub_menu.SAVED, _variable("saved_entry"))
    return grub_menu.find_entry(grub_menu.parse_menu(text), choice).kernel if is_usable() else ""


def kernels() -> list[str]:
    """Return the kernels that GRUB offers."""
    return list(_entries())


async def set_default(kernel: str) -> None:
    """Make a kernel the default. If it is the newest, one that is installed by hand replaces it, as usual on Debian."""
    if _obeys_saved_entry():
        is_first = grub_menu.find_entry(grub_menu.parse_menu(_read(_MENU)), _FIRST_ENTRY).kernel == kernel
        await _save(_FIRST_ENTRY if is_first else _bootable_entry(kernel).path)
    elif default_kernel() != kernel:
        await hold_default(kernel)


async def hold_default(kernel: str) -> None:
    """Make a kernel the default, so that it stays that when others are installed. Each step leaves GRUB bootable."""
    await _save(_bootable_entry(kernel).path)
    _DROP_IN.parent.mkdir(exist_ok=True)
    replace_file(_DROP_IN, _SETTINGS, failpoint_name="packages.record", mode=0o644)
    # Also if the file was there: other settings may have changed since the last time, and with them the entries' IDs.
    await run_checked("update-grub", timeout_s=_TIMEOUT_S)
    fsync_path(_MENU)
    await _save(_bootable_entry(kernel).path)
    if not _obeys_saved_entry():
        raise HostError(
            "program-failed",
            f"GRUB would make a new kernel the default at once, because a later file overrides {_DROP_IN}. "
            "Remove GRUB_DEFAULT and GRUB_SAVEDEFAULT from that file",
        )


async def set_next(kernel: str) -> None:
    """Let only the next boot use this kernel. An empty text takes that back."""
    is_default = kernel in ("", default_kernel())
    if not is_default:
        await require_usable()
    path = _bootable_entry(kernel).path if kernel else ""
    if not is_default:
        await run_checked("grub-reboot", path)
    elif _variable("next_entry"):
        await run_checked("grub-editenv", str(_ENVIRONMENT), "unset", "next_entry")
    else:
        return
    fsync_path(_ENVIRONMENT)


async def _save(path: str) -> None:
    if path != _variable("saved_entry"):
        await run_checked("grub-editenv", str(_ENVIRONMENT), "set", f"saved_entry={path}")
        fsync_path(_ENVIRONMENT)


def _obeys_saved_entry() -> bool:
    text = _read(_MENU)
    return grub_menu.default_setting(text) == grub_menu.SAVED and not grub_menu.saves_each_choice(text)


async def _read_only_place() -> str:
    layers = []
    for target in ("abstraction", "fs"):
        layers += (await run_checked("grub-probe", f"--target={target}", str(_MENU.parent))).split()
    return next((place for layer, place in _READ_ONLY.items() if layer in layers), "")


def _entries() -> dict[str, Entry]:
    return grub_menu.kernel_entries(grub_menu.parse_menu(_read(_MENU)))


def _bootable_entry(kernel: str) -> Entry:
    entries, running = _entries(), running_system.kernel()
    if kernel not in entries:
        raise HostError("program-failed", f"the kernel {kernel} has no boot entry")
    files = entries[kernel].files
    # update-grub also lists a kernel whose initial RAM disk could not be written.
    needs_disk = f"initrd.img-{running}" in entries.get(running, Entry()).files
    for name in (*files, *[f"initrd.img-{kernel}"] * needs_disk):
        if name not in files or not path_checks.is_file(_BOOT / name) or not (_BOOT / name).stat().st_size:
            raise HostError(
                "program-failed",
                f"{_BOOT / name} is missing or empty. Make room in /boot, and run: apt reinstall linux-image-{kernel}",
            )
    return entries[kernel]


def _variable(name: str) -> str:
    found = re.search(rf"^{name}=(.*)$", _read(_ENVIRONMENT), re.MULTILINE)
    return found[1] if found else ""


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""
