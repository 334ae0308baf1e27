"""Finds the UEFI boot loader of a guest by the names of the files on its EFI system partition."""

from __future__ import annotations

import contextlib
import itertools
import re
from collections import deque
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from girginosvm.core.converter.file_jobs import DEFAULT_LOADER
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import disk_error
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.converter.fat import Entry, Fat
from girginosvm.hypervisor.storage import qemu_nbd
from girginosvm.hypervisor.storage.image_files.boot_records import Read, efi_partitions

# The first that matches is taken. Secure Boot needs shim, which starts GRUB. GRUB can start Windows.
_LOADERS: Final = (
    re.escape(DEFAULT_LOADER),
    r".*/shim(x64)?\.efi",
    r".*/grub(x64)?\.efi",
    r".*/(systemd-bootx64|refind_x64|elilo|loader)\.efi",
    r"EFI/Microsoft/Boot/bootmgfw\.efi",
    r"EFI/Linux/.*\.efi",
)
_MAX_PARTITIONS: Final = 4
_MAX_DIRECTORIES: Final = 32
_MAX_FILES: Final = 2000
_MAX_DEPTH: Final = 3
_USUAL_NAME: Final = re.compile(r"[\w .+~-]{1,64}", re.ASCII)


async def find(disks: Sequence[TargetDisk]) -> str:
    """See ``FindLoader``. Raises HostError if a disk cannot be read."""
    for disk in disks:
        try:
            async with qemu_nbd.connected(qemu_nbd.ServedDisk(disk.path, disk.format, is_read_only=True)) as connection:
                if loader := loader_of(partial(_read, connection)):
                    return loader
        except OSError as error:
            raise disk_error("volume-failed", disk.path, error) from error
    return ""


def _read(connection: NbdConnection, offset: int, size: int) -> bytes:
    return bytes(connection.read(offset, size) if size and offset + size <= connection.size_bytes() else size)


def loader_of(read: Read) -> str:
    """Return the path of the loader on one disk, or an empty text. ``read`` returns zeros beyond its end."""
    paths: list[str] = []
    for start in efi_partitions(read)[:_MAX_PARTITIONS]:
        with contextlib.suppress(ValueError):
            paths += itertools.islice(_files(Fat(read, start)), _MAX_FILES)
    found = next((path for name in _LOADERS for path in paths if re.fullmatch(name, path, re.IGNORECASE)), "")
    return DEFAULT_LOADER if found.upper() == DEFAULT_LOADER else found


def _files(fat: Fat) -> Iterator[str]:
    """Yield the paths below the directory EFI, the shallow ones first."""
    top = (entry for entry in fat.entries() if entry.is_directory and entry.name.upper() == "EFI")
    waiting: deque[tuple[tuple[str, ...], Entry]] = deque((("EFI",), entry) for entry in top)
    for _ in range(_MAX_DIRECTORIES):
        if not waiting:
            return
        path, directory = waiting.popleft()
        for entry in (entry for entry in fat.entries(directory) if _USUAL_NAME.fullmatch(entry.name)):
            if not entry.is_directory:
                yield "/".join((*path, entry.name))
            elif len(path) < _MAX_DEPTH:
                waiting.append(((*path, entry.name), entry))
