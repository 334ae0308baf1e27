"""Evidence that nobody has written to a disk: the stamp of its file, and libvirt's log of the end of its QEMU."""

from __future__ import annotations

import hashlib
import os
import re
import stat
import time
from datetime import datetime
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.storage.kinds import kind_of
from girginosvm.hypervisor.storage.backing_chain import read_chain

# Only this host writes to them, and each write sets the times of its file.
_LOCAL_FILE_SYSTEMS: Final = ("xfs", "ext4", "tmpfs")
_TICK_S: Final = 0.02  # the times of files come from a clock that advances at least every 10 ms
_SECOND_NS: Final = 10**9
_MILLISECOND_NS: Final = 10**6
_RELEASE_NS: Final = 10 * _SECOND_NS  # libvirt gives a file its owner and label back after it has logged the end
_MAX_CLOCK_STEP_NS: Final = 5 * _MILLISECOND_NS
_TAIL_BYTES: Final = 4096
_START_OR_END: Final = re.compile(rb"(\d{4}-\d\d-\d\d [\d:.]{12}\+0000): (starting up|shutting down, reason=\w*)")


class Stamp(msgspec.Struct, frozen=True):
    """Changes with each write to a disk. ``identity`` has its inode, and inode, size and time of each backing file."""

    identity: tuple[int, ...]
    size_bytes: int
    written_ns: int
    changed_ns: int  # no program can set this time


def take_stamp(path: str) -> Stamp | None:
    """Return the stamp of a disk, or None for one whose writes leave no trace, such as a device. This blocks.

    A write that begins after the return changes the stamp."""
    if kind_of(path).reach != "node":  # another host can write to it
        return None
    try:
        own, bases = os.stat(path), [os.stat(base) for base in read_chain(path)]
        if not all(stat.S_ISREG(file.st_mode) for file in (own, *bases)) or not _is_local(own.st_dev):
            return None
    except OSError, HostError:
        return None
    if not own.st_ctime_ns % _SECOND_NS:  # the file system has only whole seconds
        return None
    if time.time_ns() - own.st_ctime_ns < _TICK_S * _SECOND_NS:
        time.sleep(_TICK_S)
    below = (value for base in bases for value in (base.st_ino, base.st_size, base.st_mtime_ns))
    return Stamp((own.st_dev, own.st_ino, *below), own.st_size, own.st_mtime_ns, own.st_ctime_ns)


def was_last_written_by(stamp: Stamp, end_ns: int) -> bool:
    """Return whether nothing has written to a file since libvirt logged the end of its QEMU."""
    return stamp.written_ns < end_ns + _MILLISECOND_NS and stamp.changed_ns < end_ns + _RELEASE_NS


def _is_local(device: int) -> bool:
    number = f"{os.major(device)}:{os.minor(device)}"
    for line in Path("/proc/self/mountinfo").read_text(errors="replace").splitlines():
        mount, _, source = line.partition(" - ")
        if mount.split()[2] == number:
            return source.split()[0] in _LOCAL_FILE_SYSTEMS
    return False


class LogMark(msgspec.Struct, frozen=True):
    """A place in libvirt's log of a running domain. ``tail`` is a hash of what is before it, and shows a rotation."""

    path: str
    offset: int
    tail: str
    clock_offset_ns: int


def mark_log(path: Path) -> LogMark:
    """Return the present end of a log. Raises OSError."""
    with path.open("rb") as log:
        offset = log.seek(0, os.SEEK_END)
        return LogMark(str(path), offset, _hash_before(log.fileno(), offset), _clock_offset_ns())


def clean_end_ns(mark: LogMark) -> int | None:
    """Return when the QEMU that ran at ``mark`` has ended after the shutdown of its guest, or None while it runs.

    The result is 0 if it has ended otherwise, another one was started since, or the log or the clock leaves a doubt."""
    try:
        with open(mark.path, "rb") as log:
            if not mark.offset or _hash_before(log.fileno(), mark.offset) != mark.tail:
                return 0
            log.seek(mark.offset)
            lines = _START_OR_END.findall(log.read())
    except OSError:
        return 0
    if not lines:
        return None
    has_stepped = abs(_clock_offset_ns() - mark.clock_offset_ns) > _MAX_CLOCK_STEP_NS
    if has_stepped or [what for _, what in lines] != [b"shutting down, reason=shutdown"]:
        return 0
    try:
        return round(datetime.fromisoformat(lines[0][0].decode()).timestamp() * 1000) * _MILLISECOND_NS
    except ValueError:
        return 0


def _hash_before(descriptor: int, offset: int) -> str:
    length = min(offset, _TAIL_BYTES)
    return hashlib.sha256(os.pread(descriptor, length, offset - length)).hexdigest()


def _clock_offset_ns() -> int:
    """Return a number that changes only when the time is set. A delay between both clocks makes a sample smaller."""
    return max(time.time_ns() - time.monotonic_ns() for _ in range(5))
