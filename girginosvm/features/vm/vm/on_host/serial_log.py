"""Rotates and reads the serial console logs of VMs.

QEMU appends to one file without a limit, so the node rotates it. If libvirt's log daemon writes the log instead, it
renames the file to ``.0``, ``.1`` and ``.2`` at 2 MiB (virtlogd.conf). ``SerialReader`` reads both forms.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Collection
from pathlib import Path
from typing import BinaryIO, Final

from girginosvm.core.parsing.units import MIB
from girginosvm.core.system import path_checks

MAX_BYTES: Final = 8 * MIB


def rotated_path(log: Path) -> Path:
    """The file that ``rotate`` copies the end of a log to."""
    return log.with_name(log.name + ".1")


def moved_path(log: Path) -> Path:
    """Return the path of the file with what the VM wrote on its previous node.

    Its suffix makes it the oldest file of the log: libvirt's log daemon uses ``.0`` to ``.2``.
    """
    return log.with_name(log.name + ".9")


def read_all(log: Path) -> SerialReader:
    """Return a reader from the beginning of what is kept: the log, and 4 MiB before it."""
    size = log.stat().st_size if path_checks.exists(log) else 0
    return SerialReader(log, tail=size + MAX_BYTES // 2)


def log_files(log: Path) -> list[Path]:
    """All existing files of a log, oldest first."""
    suffixes = [
        (path.name.removeprefix(f"{log.name}."), path) for path in path_checks.glob(log.parent, f"{log.name}.*")
    ]
    rotated = sorted(((int(suffix), path) for suffix, path in suffixes if suffix.isdecimal()), reverse=True)
    return [*(path for _, path in rotated), *([log] if path_checks.exists(log) else [])]


def remove(log: Path) -> None:
    """Delete all files of a log."""
    for path in log_files(log):
        path.unlink(missing_ok=True)


def remove_orphaned_logs(directory: Path, keep: Collection[str]) -> list[str]:
    """Delete the logs of all VMs whose ids are not in ``keep``. Returns the ids of the deleted ones."""
    vms = {path.name.partition(".")[0] for path in path_checks.glob(directory, "*.log*")}
    orphaned = sorted(vms - set(keep))
    for vm in orphaned:
        remove(directory / f"{vm}.log")
    return orphaned


def rotation_candidates(directory: Path) -> set[str]:
    """Return the IDs of the VMs for whose logs ``rotate`` may have something to do. One listing finds them all."""
    vms = set()
    with contextlib.suppress(OSError), os.scandir(directory) as entries:
        for entry in entries:
            vm, _, suffix = entry.name.partition(".")
            with contextlib.suppress(OSError):
                if suffix == "log.2" or (suffix == "log" and entry.stat().st_size > MAX_BYTES):
                    vms.add(vm)
    return vms


def rotate(log: Path, *, max_bytes: int = MAX_BYTES) -> bool:
    """Truncate a log that is larger than ``max_bytes``, and return whether it was truncated.

    The last ``max_bytes / 2`` bytes are first copied to ``<log>.1``, at the same offset. QEMU has the log open in
    append mode (open(2), O_APPEND), so it continues at the new end. What it writes between copy and truncation is lost.
    If the disk is full the copy fails, and the log is truncated all the same.
    """
    with contextlib.suppress(FileNotFoundError):  # the VM has not started yet, or is being deleted
        size = log.stat().st_size
        if size > max_bytes or path_checks.exists(log.with_name(log.name + ".2")):
            # What followed the moved file is now lost.
            moved_path(log).unlink(missing_ok=True)
        if size <= max_bytes:
            return False
        with contextlib.suppress(OSError), open(log, "rb") as source, open(rotated_path(log), "wb") as copy:
            os.fchmod(copy.fileno(), 0o600)
            for file in (source, copy):
                file.seek(size - max_bytes // 2)
            shutil.copyfileobj(source, copy)
        os.truncate(log, 0)
        return True
    return False


class SerialReader:
    """Reads a log from ``tail`` bytes before its end, and then everything that is appended, through all rotations."""

    def __init__(self, log: Path, *, tail: int, max_bytes: int = MAX_BYTES) -> None:
        self._log = log
        self._copied_bytes = max_bytes // 2
        self._file: BinaryIO | None = None
        self._next: list[tuple[Path, int]] = []  # the files to read after the open one, with the offset to begin at
        for path in reversed(log_files(log)):
            with contextlib.suppress(FileNotFoundError):  # renamed in the meantime
                size = path.stat().st_size
                self._next.insert(0, (path, max(0, size - tail)))
                tail -= min(tail, size)
                if not tail:
                    break

    def read(self, size: int) -> bytes:
        """The next bytes, ``size`` at most. Empty when there are none yet."""
        while True:
            if self._file is None and not self._open_next():
                return b""
            assert self._file is not None
            data = self._file.read(size)
            if data:
                return data
            if not self._advance(self._file):
                return b""

    def close(self) -> None:
        """Close the open file."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def _open_next(self) -> bool:
        path, offset = self._next.pop(0) if self._next else (self._log, 0)
        try:
            self._file = open(path, "rb")  # noqa: SIM115 - it stays open: a renamed file is read to its end
        except FileNotFoundError:
            return bool(self._next) and self._open_next()
        self._file.seek(offset)
        return True

    def _advance(self, file: BinaryIO) -> bool:
        """Go on from the end of ``file``, and return whether there is more to read, in this file or in the next one."""
        status, offset = os.fstat(file.fileno()), file.tell()
        if status.st_size < offset:  # truncated: the copy has what was not read yet
            copy = rotated_path(self._log)
            with contextlib.suppress(FileNotFoundError):
                copy_size = copy.stat().st_size
                self._next = [(copy, max(offset, copy_size - self._copied_bytes)), (self._log, 0)]
            self.close()
            return True
        if self._next:
            self.close()
            return True
        files = [(path, path.stat().st_ino) for path in log_files(self._log)]
        inodes = [inode for _, inode in files]
        if inodes and inodes[-1] == status.st_ino:
            return False
        if status.st_size > offset:  # written just before the file was renamed
            return True
        newer = files[inodes.index(status.st_ino) + 1 :] if status.st_ino in inodes else files
        if not newer:
            return False
        self._next = [(path, 0) for path, _ in newer]
        self.close()
        return True
