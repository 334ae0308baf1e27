"""Lists and opens the ISO files that an operator has put into a directory by hand."""

from __future__ import annotations

import contextlib
import os
import stat
from pathlib import Path
from typing import BinaryIO, NamedTuple

from girginosvm.core.errors import disk_error
from girginosvm.core.system import path_checks
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.storage.mirror_client import open_regular_file
from girginosvm.hypervisor.storage.qcow2 import unsafe_image_error


class IsoFile(NamedTuple):
    """``stamp`` changes with the content, the owner and the mode of the file."""

    path: Path
    stamp: str


def list_iso_files(directory: Path) -> dict[str, IsoFile]:
    """Return the files by their printable names. Hidden ones are left out, since rsync writes to such names first."""
    try:
        if not path_checks.exists(directory):
            file_ownership.ensure_directory(directory, 0o755)
        paths = sorted(directory.iterdir())
    except OSError as error:
        raise disk_error("directory-refused", str(directory), error) from error
    return {
        os.fsencode(path.name).decode(errors="backslashreplace"): IsoFile(path, stamp_of(path))
        for path in paths
        if path.suffix.lower() == ".iso" and not path.name.startswith(".")
    }


def stamp_of(path: Path) -> str:
    """Return the stamp of a file, or of the one that a symbolic link leads to."""
    with contextlib.suppress(OSError):
        status = path.stat()
        return f"{status.st_size}-{status.st_mtime_ns}-{status.st_ctime_ns}"
    return "unreadable"


def open_iso(path: Path) -> BinaryIO:
    """Open a file that only root can change and everyone may read, so that no link can publish a secret or a disk.

    Raises Invalid ``image-unsafe``."""
    try:
        file = open_regular_file(str(path))
    except OSError as error:
        raise unsafe_image_error(f"the file cannot be opened: {error.strerror}") from error
    status = os.fstat(file.fileno())
    rights = status.st_mode & (stat.S_IROTH | stat.S_IWOTH | stat.S_IWGRP)
    if status.st_uid not in (0, os.geteuid()) or rights != stat.S_IROTH:
        file.close()
        raise unsafe_image_error("the file has the wrong owner or mode; use chown root and chmod 644")
    return file


def unrecorded_mark(image: Path) -> Path:
    """Return the second name that a new image has until it is recorded. See ``ImageStore.remove_leftovers``."""
    return image.with_name(f"upload-{image.stem}.part")
