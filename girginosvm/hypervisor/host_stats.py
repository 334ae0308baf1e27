"""Free space and listening ports of this host, as the kernel reports them."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

_LISTEN: Final = "0A"  # TCP_LISTEN (include/net/tcp_states.h)


class FileSystem(msgspec.Struct, frozen=True):
    """One file system, and which of the given paths are on it (statvfs(3)). ``free_inodes`` is None where the file
    system has no limit."""

    paths: tuple[str, ...]
    free_bytes: int
    capacity_bytes: int
    free_inodes: int | None


def file_systems(paths: Iterable[Path]) -> tuple[FileSystem, ...]:
    """Return the file systems of those paths that exist, in the order of the paths."""
    by_device: dict[int, list[Path]] = {}
    for path in paths:
        with contextlib.suppress(OSError):  # missing
            by_device.setdefault(path.stat().st_dev, []).append(path)
    result = []
    for same_device in by_device.values():
        with contextlib.suppress(OSError):  # unmounted since
            space = os.statvfs(same_device[0])
            result.append(
                FileSystem(
                    paths=tuple(str(path) for path in same_device),
                    free_bytes=space.f_bavail * space.f_frsize,
                    capacity_bytes=space.f_blocks * space.f_frsize,
                    free_inodes=space.f_favail if space.f_files else None,
                )
            )
    return tuple(result)


def disk_usage(directory: Path) -> int:
    """Return the bytes that the files of a directory occupy on the disk, 0 for a missing directory."""
    total = 0
    with contextlib.suppress(OSError):
        for entry in os.scandir(directory):
            with contextlib.suppress(OSError):  # removed meanwhile
                total += entry.stat(follow_symlinks=False).st_blocks * 512
    return total


def listening_ports() -> frozenset[int]:
    """Return the TCP ports with a listener on any address in this network namespace (proc(5))."""
    ports: set[int] = set()
    for name in ("tcp", "tcp6"):
        with contextlib.suppress(OSError):  # a kernel without IPv6 has no tcp6
            ports |= parse_proc_net_tcp(Path("/proc/net", name).read_text())
    return frozenset(ports)


def parse_proc_net_tcp(table: str) -> set[int]:
    """Return the listening ports in the text of ``/proc/net/tcp``."""
    rows = (line.split() for line in table.splitlines()[1:])
    return {int(row[1].rpartition(":")[2], 16) for row in rows if len(row) > 3 and row[3] == _LISTEN}


def system_uuid() -> str:
    """Return the UUID in this host's firmware (SMBIOS), or an empty string."""
    try:
        return Path("/sys/class/dmi/id/product_uuid").read_text(encoding="ascii").strip().lower()
    except OSError:
        return ""
