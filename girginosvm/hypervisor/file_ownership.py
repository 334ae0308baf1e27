"""User and group of QEMU on this host, and ownership of the files that it reads: ``root:<group>``, mode 0640.

libvirt says who QEMU is (qemu.conf). Before it has been asked, the distribution's usual group is assumed.
"""

from __future__ import annotations

import contextlib
import grp
import os
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from girginosvm.core.system import path_checks

_USUAL_GROUPS: Final = ("qemu", "libvirt-qemu", "kvm")  # AlmaLinux, Debian, both
_qemu_ids: tuple[int, int] | None = None


def detect_qemu_user(capabilities: str) -> tuple[int, int]:
    """Return user and group id of QEMU from libvirt's capabilities, and keep them for the life of the process. Our own
    ids when libvirt has no DAC label."""
    global _qemu_ids  # noqa: PLW0603 - a host has one QEMU user
    _qemu_ids = _parse_dac_label(capabilities)
    return _qemu_ids or (os.getuid(), os.getgid())


def _parse_dac_label(capabilities: str) -> tuple[int, int] | None:
    """The base label of the security model DAC, for example ``+64055:+107`` (libvirt's formatcaps.html)."""
    for model in ET.fromstring(capabilities).iterfind("host/secmodel"):
        if model.findtext("model") == "dac":
            user, _, group = model.findtext("baselabel", "").replace("+", "").partition(":")
            if user.isdigit() and group.isdigit():
                return int(user), int(group)
    return None


def qemu_gid() -> int | None:
    """Return QEMU's group id: as detected, else that of the first usual group that exists."""
    if _qemu_ids is not None:
        return _qemu_ids[1]
    for name in _USUAL_GROUPS:
        with contextlib.suppress(KeyError):
            return grp.getgrnam(name).gr_gid
    return None


def set_qemu_group(path: Path, mode: int) -> None:
    """Set owner ``root``, QEMU's group, and ``mode``. Without root (fake host) only the mode."""
    path.chmod(mode)
    group = qemu_gid()
    if os.geteuid() == 0 and group is not None:
        os.chown(path, 0, group)


def ensure_directory(path: Path, mode: int) -> None:
    """Create the directory with QEMU's group and ``mode``. Missing parents get mode 0751, so that QEMU can traverse
    them."""
    missing = [directory for directory in (path, *path.parents) if not path_checks.exists(directory)]
    for directory in reversed(missing):
        directory.mkdir(mode=0o751, exist_ok=True)
        directory.chmod(0o751)
    set_qemu_group(path, mode)
