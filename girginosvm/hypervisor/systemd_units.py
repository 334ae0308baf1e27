"""Asks systemd about the units that end the guests when the host shuts down."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.hypervisor import process

AGENT_UNIT: Final = "girginosvm.service"
GUESTS_UNIT: Final = "girginosvm-guests.service"
LIBVIRT_GUESTS_UNIT: Final = "libvirt-guests.service"
# The script has the defaults, which distributions change, and reads the settings after them. AlmaLinux first.
_LIBVIRT_GUESTS_FILES: Final = (
    Path("/usr/libexec/libvirt-guests.sh"),
    Path("/etc/sysconfig/libvirt-guests"),
    Path("/usr/lib/libvirt/libvirt-guests.sh"),
    Path("/etc/default/libvirt-guests"),
)
_ASSIGNMENT: Final = re.compile(r"""^[ \t]*(?:export +)?(ON_BOOT|ON_SHUTDOWN)=["']?(\w+)""", re.MULTILINE)


def has_systemd() -> bool:
    """Return whether systemd has booted this host (sd_booted(3))."""
    return Path("/run/systemd/system").is_dir()


async def is_active(unit: str) -> bool:
    """Return whether the unit has been started and has not begun to stop."""
    return await _ask("is-active", unit) == "active"


async def is_enabled(unit: str) -> bool:
    """Return whether the unit starts at the next boot."""
    return await _ask("is-enabled", unit) == "enabled"


async def is_host_going_off() -> bool:
    """Return whether systemd is stopping all units for a reboot or a power-off."""
    return await _ask("is-system-running") == "stopping"


def libvirt_guests_actions(files: Iterable[Path] = _LIBVIRT_GUESTS_FILES) -> tuple[str, str]:
    """Return what libvirt-guests does with guests at a shutdown of the host, and what at its boot."""
    values = {"ON_SHUTDOWN": "suspend", "ON_BOOT": "start"}  # libvirt's own defaults
    for file in files:
        with contextlib.suppress(OSError):
            values.update(_ASSIGNMENT.findall(file.read_text(encoding="utf-8", errors="replace")))
    return values["ON_SHUTDOWN"], values["ON_BOOT"]


async def _ask(*arguments: str) -> str:
    """Return the answer of systemctl, or an empty text if there is none."""
    try:
        return (await process.run("systemctl", *arguments, timeout_s=5)).out.strip()
    except HostError:
        return ""
