"""Writes an exported disk to a qcow2 or VMDK file, and stops before that fills its file system."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Final

from girginosvm.core.backup.exports import ExportedDisk, NbdExport
from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.storage import qemu_img, qemu_nbd

_RESERVED_PERCENT: Final = 5  # the database and the journal usually are on the same file system
_POLL_S: Final = 0.2
_OPTIONS: Final = {"qcow2": "compat=1.1", "vmdk": "subformat=streamOptimized,adapter_type=lsilogic"}


def require_space(directory: Path, size_bytes: int = 0) -> int:
    """Return the space that new files may use. Raises HostError ``disk-full`` unless it exceeds ``size_bytes``."""
    space = os.statvfs(directory)
    free_bytes = (space.f_bavail - space.f_blocks * _RESERVED_PERCENT // 100) * space.f_frsize
    if free_bytes <= size_bytes:
        detail = phrase(
            "the copy does not fit into {path}, where {percent}% of the disk must stay free",
            path=str(directory),
            percent=_RESERVED_PERCENT,
        )
        raise HostError("disk-full", detail)
    return free_bytes


async def write_file(disk: ExportedDisk, target: Path, disk_format: str, on_progress: Callable[[float], None]) -> None:
    """Write the file, which only root can read. Raises HostError or OSError, and then leaves a part of it."""
    source = disk.source
    location = qemu_nbd.uri(source.socket, source.name) if isinstance(source, NbdExport) else source.path
    require_space(target.parent)
    target.touch(mode=0o600)
    writing = asyncio.create_task(
        qemu_img.convert_raw(location, target, disk_format, _OPTIONS[disk_format], on_progress)
    )
    try:
        while not writing.done():
            await asyncio.wait([writing], timeout=_POLL_S)
            require_space(target.parent)
        await writing
    finally:
        writing.cancel()
        await asyncio.gather(writing, return_exceptions=True)
