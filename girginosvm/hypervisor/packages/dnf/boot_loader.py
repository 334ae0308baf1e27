"""Chooses the kernel that GRUB boots, as Enterprise Linux sets it up.

Each kernel has a file in ``/boot/loader/entries``. In GRUB's environment, ``saved_entry`` names the default one, and
``next_entry`` one that GRUB forgets as it boots it.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor.packages.versions import version_key
from girginosvm.hypervisor.process import run_checked

_BOOT: Final = Path("/boot")
_ENVIRONMENT: Final = _BOOT / "grub2/grubenv"
# With either of these variables, the script that installs a kernel makes it the default. A shell reads the files.
_SWITCHES: Final = (
    (Path("/etc/sysconfig/kernel"), "UPDATEDEFAULT", "no"),
    (Path("/etc/default/grub"), "GRUB_UPDATE_DEFAULT_KERNEL", "false"),
)
_OVERRIDE: Final = "\n{}={} # only while girginosvm installs packages\n"


class _Entry(NamedTuple):
    id: str
    title: str
    kernel: str
    files: tuple[Path, ...]


def is_usable() -> bool:
    """Return whether GRUB takes its default from its environment, and has entries."""
    settings = _read(_BOOT / "grub2/grub.cfg")
    return 'default="${saved_entry}"' in settings and "next_entry" in settings and bool(_entries())


def require_usable() -> None:
    """Raise HostError unless a kernel can be booted once."""
    if not is_usable():
        raise HostError(
            "program-failed",
            "GRUB cannot boot a kernel once on this host. Set GRUB_DEFAULT=saved and GRUB_ENABLE_BLSCFG=true in "
            "/etc/default/grub, and run: grub2-mkconfig -o /boot/grub2/grub.cfg",
        )


def default_kernel() -> str:
    """Return the kernel that GRUB boots by default, or an empty text if that is unknown."""
    return _default_entry().kernel if is_usable() else ""


def kernels() -> list[str]:
    """Return the kernels that GRUB offers."""
    return [entry.kernel for entry in _entries()]


async def set_default(kernel: str) -> None:
    """Make a kernel the default by its name, since a number would mean another entry once a kernel is added."""
    await _set("saved_entry", _bootable_entry(kernel).id)


async def set_next(kernel: str) -> None:
    """Let only the next boot use this kernel. An empty text takes that back."""
    await _set("next_entry", _bootable_entry(kernel).id if kernel else "")


def hold_default() -> None:
    """Keep new kernels from becoming the default, until ``release_default``."""
    for path, name, value in _SWITCHES:
        if name in _read(path):
            with open(path, "a", encoding="utf-8") as file:
                file.write(_OVERRIDE.format(name, value))
            fsync_path(path)


def release_default() -> None:
    """Undo ``hold_default``, if it is in effect. The files are changed in place, and so keep their SELinux labels."""
    for path, name, value in _SWITCHES:
        if (line := _OVERRIDE.format(name, value)) in _read(path):
            with open(path, "r+b", buffering=0) as file:
                before, _, after = file.readall().partition(line.encode())
                file.seek(len(before))
                file.write(after and b"\n" + after)
                file.truncate()
                os.fsync(file.fileno())


def _entries() -> list[_Entry]:
    """Return the entries in the order of GRUB's menu, which has the newest kernel first."""
    entries = []
    for file in path_checks.glob(_BOOT, "loader/entries/*.conf"):
        values = dict(re.findall(r"^(\w+)[ \t]+(.*\S)", _read(file), re.MULTILINE))
        if "linux" in values:
            paths = (values["linux"], *values.get("initrd", "").split())
            files = tuple(_BOOT / Path(path).name for path in paths if not path.startswith("$"))
            kernel = Path(values["linux"]).name.removeprefix("vmlinuz-")
            entries.append(_Entry(file.stem, values.get("title", ""), kernel, files))
    return sorted(entries, key=lambda entry: (version_key(entry.kernel), version_key(entry.id)), reverse=True)


def _default_entry() -> _Entry:
    saved, entries = _variable("saved_entry"), _entries()
    named = (entry for number, entry in enumerate(entries) if saved and saved in (entry.id, entry.title, str(number)))
    return next(named, entries[0])


def _bootable_entry(kernel: str) -> _Entry:
    require_usable()
    entry = next((entry for entry in (_default_entry(), *_entries()) if entry.kernel == kernel), None)
    if entry is None:
        raise HostError("program-failed", f"the kernel {kernel} has no boot entry")
    for file in entry.files:  # dnf also succeeds if there was no space for the initramfs
        if not path_checks.is_file(file) or not file.stat().st_size:
            build = kernel.partition("+")[0]
            raise HostError(
                "program-failed",
                f"{file} is missing or empty. Make room in /boot, and run: dnf reinstall 'kernel*-{build}'",
            )
    return entry


def _variable(name: str) -> str:
    found = re.search(rf"^{name}=(.*)$", _read(_ENVIRONMENT), re.MULTILINE)
    return found[1] if found else ""


async def _set(name: str, value: str) -> None:
    if _variable(name) != value:
        await run_checked("grub2-editenv", str(_ENVIRONMENT), "set", f"{name}={value}")


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="utf-8", errors="replace")
    except FileNotFoundError:
        return ""
