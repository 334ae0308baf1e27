"""Writes files so that they are complete or absent after a crash or a power failure (fsync(2), rename(2))."""

from __future__ import annotations

import os
from pathlib import Path

from girginosvm.core.failpoints import failpoint


def write_file(path: Path, data: bytes) -> None:
    """Write and flush a file that only its owner can read (0600).

    The directory entry is durable only after ``fsync_path`` of the directory.
    """
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
    _write_and_flush(descriptor, data)


def replace_file(path: Path, data: bytes, *, failpoint_name: str, mode: int = 0o600) -> None:
    """Replace the content of a file atomically: write a temporary file, flush it, rename it.

    The failpoints ``<failpoint_name>:before`` and ``:after`` surround the rename.
    """
    temporary = path.with_name(f"{path.name}.new")
    temporary.unlink(missing_ok=True)  # left by a crash, perhaps with another mode
    _write_and_flush(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), data)
    failpoint(f"{failpoint_name}:before")
    os.rename(temporary, path)
    fsync_path(path.parent)
    failpoint(f"{failpoint_name}:after")


def fsync_path(path: Path) -> None:
    """Flush a file that another process has written, or the entries of a directory."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _write_and_flush(descriptor: int, data: bytes) -> None:
    with open(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
