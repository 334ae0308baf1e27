"""Keeps the images of linked clones in their NFS pool, where every node can open them.

Each disk has its own hard link to the copy of its image, named ``DISK+IMAGE``. So the server counts its users,
and no node can delete a copy that another has just begun to use.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final

from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.system.storage_threads import in_storage_thread
from girginosvm.hypervisor import file_ownership, process
from girginosvm.hypervisor.shared_storage.nfs import export_files, mount_table
from girginosvm.hypervisor.storage.qemu_img import COPY_TIMEOUT_S

_DIRECTORY: Final = ".girginosvm-images"


def own_suffix() -> str:
    """Return how the names of this node's unfinished files end."""
    return f".{mount_table.NODE_FILE.read_text()}.part"


def unfinished_copy(disk: Path) -> Path:
    """Return where the image of a disk is while this node copies it."""
    return disk.with_name(f".{disk.name}.image{own_suffix()}")


async def provide(disk: Path, image: str) -> str:
    """Give a disk its image, and return the name for its header. Raises OSError, or HostError.

    The name is relative, so it also fits when the export becomes a pool of another name."""
    link = disk.parent / _DIRECTORY / f"{disk.name}+{Path(image).name}"
    if not await in_storage_thread(disk, _link_to_copy, link):
        copy = unfinished_copy(disk)
        try:
            await process.run_checked("cp", "--", image, str(copy), timeout_s=COPY_TIMEOUT_S, ends_with_us=True)
            await in_storage_thread(disk, _publish, copy, link)
        finally:
            await in_storage_thread(disk, copy.unlink, missing_ok=True)
    return f"{_DIRECTORY}/{link.name}"


def _link_to_copy(link: Path) -> bool:
    """Return False if the pool has no copy of the image."""
    names = os.listdir(export_files.make_directory(link.parent))
    if link.name in names:
        return True
    for name in names:
        if name.partition("+")[2] == link.name.partition("+")[2]:
            with contextlib.suppress(OSError):  # its disk has just been deleted, or the file takes no more links
                os.link(link.with_name(name), link)
                return True
    return False


def _publish(copy: Path, link: Path) -> None:
    file_ownership.set_qemu_group(copy, 0o440)
    fsync_path(copy)
    os.link(copy, link)


def release(disk: Path) -> None:
    """Delete the links of a disk, unless that exists. Raises OSError."""
    directory = disk.parent / _DIRECTORY
    names = os.listdir(directory) if path_checks.exists(directory) else []
    if disk.name not in os.listdir(disk.parent):  # unlike a lookup, this fails while the pool is away
        for name in names:
            if name.partition("+")[0] == disk.name:
                (directory / name).unlink(missing_ok=True)
