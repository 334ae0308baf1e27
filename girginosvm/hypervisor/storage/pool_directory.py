"""Creates the directory of a pool, or checks whether an existing one can be used. Other directories are never changed.

A pool is defined once for all nodes, and on some of them its path may hold other files.
"""

from __future__ import annotations

import os
import secrets
import stat
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host import pool_paths
from girginosvm.core.ids import is_uuid
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor import file_ownership, selinux

# A file that marks a directory as a pool, also while it holds no disk. It begins with a random text, by which a host
# recognizes the pool. Release 0.2.0 left it empty.
MARKER: Final = ".girginosvm-pool"
_MARKER_LENGTH: Final = 32
USER_PREFIX: Final = ".girginosvm-node-"  # see ``pool_users``
# What an empty file system contains.
_IGNORED: Final = frozenset({"lost+found"})


def ensure(path: Path, root: Path | None = None) -> None:
    """Create the directory or use an empty one. Raises HostError ``pool-unsuitable`` when it has other content, and
    OSError."""
    if reason := unsuitable_reason(path, root):
        raise HostError("pool-unsuitable", reason)
    if not path_checks.exists(path):
        file_ownership.ensure_directory(path, 0o755)
    if not _contents(path):
        selinux.label_pool(path)
        os.close(os.open(path / MARKER, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644))


def write_marker(path: Path, root: Path | None) -> str:
    """Make a pool of the directory as ``ensure`` does, and return its marker. One that it has already stays."""
    ensure(path, root)
    if marker := read_marker(path):
        return marker
    # It is appended, so that the first one counts if two hosts share the directory.
    descriptor = os.open(path / MARKER, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_NOFOLLOW, 0o644)
    with open(descriptor, "w", encoding="ascii") as file:
        file.write(f"{secrets.token_hex(_MARKER_LENGTH // 2)}\n")
    fsync_path(path / MARKER)
    fsync_path(path)
    return read_marker(path) or ""


def read_marker(path: Path) -> str | None:
    """Return the marker of a pool; an empty text for a pool of an earlier release, and None for any other path."""
    try:
        with open(path / MARKER, encoding="ascii", errors="ignore") as file:
            return file.read(_MARKER_LENGTH)
    except FileNotFoundError, NotADirectoryError:
        is_pool = path_checks.is_dir(path) and (_is_pool(path) or any(_is_volume(name) for name in os.listdir(path)))
        return "" if is_pool else None


def unsuitable_reason(path: Path, root: Path | None = None) -> str:
    """Return why ``path`` cannot be a pool, or an empty string. ``root`` is that of ``DirectoryVolumes``."""
    real = Path(os.path.realpath(path))
    if path_checks.is_dir(real) and any(_is_volume(name) for name in os.listdir(real)):
        return ""  # VMs use it already; an earlier release may have allowed this path
    if root is not None and (reason := pool_paths.reserved_reason(_path_below(real, root))):
        return f"{path} cannot be a storage pool: {reason}"
    existing = next(parent for parent in (real, *real.parents) if path_checks.exists(parent))
    if not path_checks.is_dir(existing):
        return f"{existing} is not a directory"
    if existing == real:
        if _is_pool(real):
            return ""
        if others := _contents(real):
            better = f"{path}/girginosvm"
            return f"{path} contains other files ({others[0]}); use a new or empty directory, such as {better}"
    top = Path(os.path.realpath(root or "/"))
    parents = [parent for parent in (existing, *existing.parents) if not top.is_relative_to(parent)]
    return next((reason for parent in parents if (reason := _insecure_reason(parent))), "")


def _contents(path: Path) -> list[str]:
    return sorted(name for name in os.listdir(path) if name not in _IGNORED and not name.startswith(USER_PREFIX))


def _path_below(real: Path, root: Path) -> str:
    """Return the path as it is in the database."""
    top = Path(os.path.realpath(root))
    return f"/{real.relative_to(top)}" if real.is_relative_to(top) else str(real)


def _is_pool(path: Path) -> bool:
    """Whether it has our marker, or the owner and mode that release 0.1.0 set."""
    if path_checks.exists(path / MARKER):
        return True
    status, group = path.stat(), file_ownership.qemu_gid()
    has_owner_and_mode = (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)) == (0, group, 0o755)
    return bool(group) and has_owner_and_mode


def _is_volume(name: str) -> bool:
    """Whether a file is named like a disk: ``<VM id>-<number>.<format>``."""
    return is_uuid(name[:36]) and name[36:37] == "-" and name.lower().endswith((".qcow2", ".raw"))


def _insecure_reason(path: Path) -> str:
    """Return which other users could replace entries of ``path`` by a directory or link of theirs."""
    status = path.stat()
    if status.st_uid not in (0, os.geteuid()):
        return f"{path} belongs to another user, who could replace the disks in it; run: chown root {path}"
    others_write = status.st_mode & (stat.S_IWGRP | stat.S_IWOTH) and not status.st_mode & stat.S_ISVTX
    if not others_write:
        return ""
    return f"other users may write to {path} and could replace the disks in it; run: chmod go-w {path}"
