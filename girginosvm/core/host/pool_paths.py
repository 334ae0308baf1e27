"""Paths of storage pools and of the disks in them.

A pool is a directory, an LVM volume group (``/dev/GROUP``), or a thin pool in one (``/dev/GROUP/THIN_POOL``). Its path
tells which (``core/storage/kinds.py``). A logical volume is ``/dev/GROUP/NAME``, also in a thin pool.
"""

from __future__ import annotations

import os
from typing import Final

from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

DATA_DIRECTORY: Final = "/var/lib/girginosvm"
# The default pool. Users may create further pools below it.
STORAGE_DIRECTORY: Final = f"{DATA_DIRECTORY}/storage"
_DEVICES: Final = "/dev/"
# Directories of the operating system, or emptied by it. Nothing in or below them can be a pool.
_SYSTEM_DIRECTORIES: Final = (
    "/bin",
    "/boot",
    "/dev",
    "/etc",
    "/lib",
    "/lib32",
    "/lib64",
    "/libx32",
    "/lost+found",
    "/proc",
    "/root",
    "/run",
    "/sbin",
    "/sys",
    "/tmp",
    "/usr",
    "/var/cache",
    "/var/lock",
    "/var/log",
    "/var/run",
    "/var/spool",
    "/var/tmp",
)
# Shared directories: they cannot be pools, but directories below them can.
_SHARED_DIRECTORIES: Final = ("/", "/home", "/opt", "/var", "/var/lib")


def lvm_pool(group: str, thin_pool: str) -> str:
    """Return the path of a pool on LVM. ``thin_pool`` may be empty."""
    return f"{_DEVICES}{group}/{thin_pool}".rstrip("/")


def lvm_names(path: str) -> tuple[str, str]:
    """Return the volume group, and the thin pool or logical volume, of a path below /dev. Both are empty for other
    paths."""
    if not path.startswith(_DEVICES):
        return "", ""
    group, _, name = path.removeprefix(_DEVICES).partition("/")
    return group, name


def place_of(path: str) -> str:
    """Return the directory or volume group of a pool."""
    group, _ = lvm_names(path)
    return lvm_pool(group, "") if group else path


def disk_path(pool: str, name: str, disk_format: str) -> str:
    """Return the path of a disk in this pool. Files have the format as their suffix."""
    return f"{pool}/{name}.{disk_format}" if kind_of(pool).holds_files else f"{place_of(pool)}/{name}"


def format_of(disk: str) -> str:
    """Return the format of a disk of ours, by its path."""
    return "qcow2" if disk.endswith(".qcow2") else "raw"


def path_on_host(path: str, root: str) -> str:
    """Return the path of a pool or disk on a host. In test environments, the directories of a node are below
    another root."""
    kind = kind_of(path)
    return os.path.join(root, path.lstrip("/")) if kind.holds_files and kind.reach == "node" else path


def reserved_reason(path: str) -> Message | str:
    """Return why ``path`` cannot be a pool, or an empty string. ``path`` is absolute and has no ``..``."""
    if _is_inside(path, DATA_DIRECTORY) and not _is_inside(path, STORAGE_DIRECTORY):
        return phrase(
            "{data_directory} is reserved for girginosvm; use a directory below {storage_directory}",
            data_directory=DATA_DIRECTORY,
            storage_directory=STORAGE_DIRECTORY,
        )
    system = next((directory for directory in _SYSTEM_DIRECTORIES if _is_inside(path, directory)), "")
    if system == "/dev":
        return phrase("files cannot be stored there; to use LVM, name the volume group instead")
    if system:
        return phrase("{system} is a system directory", system=system)
    return (
        phrase("{path} is a system directory; use a directory below it", path=path)
        if path in _SHARED_DIRECTORIES
        else ""
    )


def _is_inside(path: str, directory: str) -> bool:
    return path == directory or path.startswith(directory + "/")
