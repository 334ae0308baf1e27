"""The small files that nodes keep in an export: notes, and those that try it. All functions wait for the server.

They have their own directory, since opening a failed host's disk can lock its directory for a whole lease.
"""

from __future__ import annotations

import contextlib
import errno
import os
import secrets
import stat
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.core.texts.phrases import phrase

OWN_DIRECTORY: Final = ".girginosvm"
_NOTE_PREFIX: Final = "note-"
_TEXT_PREFIX: Final = "text:"


def _write(path: Path, data: bytes) -> None:
    """Write past the cache, for which this process would wait even after SIGKILL. NFS needs no alignment for that."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_DIRECT, 0o600)
    try:
        while data:
            data = data[os.write(descriptor, data) :]
    finally:
        os.close(descriptor)


def try_export(point: Path, source: str, node: str) -> bool:
    """Write a file as root and delete it. Returns False if the export is full. Raises HostError, or OSError."""
    try:
        is_new = not path_checks.exists(point / OWN_DIRECTORY)
        file = (point if is_new else point / OWN_DIRECTORY) / f".probe-{node}-{point.name}"
        try:
            _write(file, b"\n")
            owner = file.stat().st_uid
        finally:
            with contextlib.suppress(OSError):
                file.unlink()
    except PermissionError as error:
        raise _squashed(source) from error
    except OSError as error:
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            return False
        if error.errno != errno.EROFS:
            raise
        detail = phrase("{export} is read-only for this node; export it with rw", export=source)
        raise HostError("pool-access-denied", detail) from error
    if owner != 0:
        raise _squashed(source)
    if is_new:
        _require_private(point.stat(), source)
    return True


def _squashed(source: str) -> HostError:
    detail = phrase("root of this node cannot own files in {export}; export it with no_root_squash", export=source)
    return HostError("pool-access-denied", detail)


def _require_private(status: os.stat_result, source: str) -> None:
    if status.st_uid != 0 or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH) or not status.st_mode & stat.S_IXOTH:
        detail = phrase(
            "QEMU has to enter {export}, and only root may write to it; give that directory the owner root and the "
            "mode 755",
            export=source,
        )
        raise HostError("pool-unsuitable", detail)


def make_directory(path: Path) -> Path:
    """Create a directory that QEMU can enter, but not its parent: that would hide a pool which is not mounted."""
    if not path_checks.exists(path):
        path.mkdir(mode=0o755, exist_ok=True)
    return path


def read_notes(pool: Path) -> dict[str, str]:
    """Return the notes by name. Raises OSError."""
    notes = {}
    directory = pool / OWN_DIRECTORY
    for name in os.listdir(directory) if path_checks.exists(directory) else ():
        if name.startswith(_NOTE_PREFIX):
            with contextlib.suppress(FileNotFoundError):  # another node has just deleted it
                notes[name.removeprefix(_NOTE_PREFIX)] = os.readlink(directory / name).removeprefix(_TEXT_PREFIX)
    return notes


def write_note(pool: Path, name: str, text: str | None) -> None:
    """Replace a note in one step, or delete it with None. Raises OSError.

    The text, of up to 1,000 bytes, is the target of a symbolic link. The server would delegate a file to its readers,
    and a change would then wait for the lease of one that has failed."""
    note = pool / OWN_DIRECTORY / f"{_NOTE_PREFIX}{name}"
    if text is None:
        note.unlink(missing_ok=True)
        return
    new = make_directory(note.parent) / f".new-{secrets.token_hex(8)}"
    try:
        new.symlink_to(f"{_TEXT_PREFIX}{text}")
        new.replace(note)
    finally:
        new.unlink(missing_ok=True)
