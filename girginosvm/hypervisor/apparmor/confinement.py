"""Whether AppArmor confines the guests of this host, and the names of sockets that its rules need.

libvirt gives each QEMU a profile with the paths in its definition. ``packaging/apparmor`` adds the sockets that no
definition has, each for the one VM whose ID is in its name.
"""

from __future__ import annotations

import contextlib
import hashlib
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

PROFILE_PREFIX: Final = "libvirt-"
POLICY_DIRECTORY: Final = Path("/etc/apparmor.d")
RULE_FILES: Final = ("abstractions/libvirt-qemu.d/girginosvm", "tunables/alias.d/girginosvm")
_SWITCH: Final = Path("/sys/module/apparmor/parameters/enabled")
_BACKUP_DIRECTORY: Final = Path("/run/girginosvm/backup")


def is_enabled() -> bool:
    """Whether the kernel runs with AppArmor."""
    with contextlib.suppress(OSError):
        return _SWITCH.read_bytes().startswith(b"Y")
    return False


def backup_socket_name(directory: Path, vm: str) -> str:
    """Return the name under which a VM has its sockets for backups and restores in this directory.

    Where no rule needs the ID, the name is short, since the paths of sockets are limited (unix(7))."""
    if directory == _BACKUP_DIRECTORY and is_enabled():
        return vm
    return hashlib.sha256(vm.encode()).hexdigest()[:16]


def missing_rule_files(directory: Path = POLICY_DIRECTORY) -> tuple[str, ...]:
    """Return the paths of those of our rule files that are not installed."""
    return tuple(str(directory / name) for name in RULE_FILES if not (directory / name).is_file())


def is_used_by_libvirt(capabilities: str) -> bool:
    """Whether libvirt can give a QEMU a profile. It decides that at its start."""
    return any(model.text == "apparmor" for model in ET.fromstring(capabilities).iterfind("host/secmodel/model"))
