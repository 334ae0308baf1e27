"""Finds the failed reads and writes of disks in the kernel's log (Documentation/ABI/testing/dev-kmsg)."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterable, Iterator
from typing import Final

from girginosvm.core.host.disk_types import IoError
from girginosvm.hypervisor.disks.kernel_messages import FAILED_REQUEST

_MAX_RECORD_BYTES: Final = 8192
_MAX_RECORDS: Final = 200_000  # a kernel that logs without a pause must not keep the scan going
_MAX_ERRORS: Final = 10_000
# Priorities above 7 are those of lines that programs have written.
_ERROR: Final = re.compile(rf"[0-7],(?P<number>\d+),(?P<time_us>\d+),[^;]*;{FAILED_REQUEST}")
_NVME_PATH: Final = re.compile(r"(?<=\d)c\d+(?=n\d)")  # nvme0c1n1 is one path to nvme0n1


def read_io_errors() -> list[IoError]:
    """Return the I/O errors that the kernel still has in its buffer. Raises OSError without CAP_SYSLOG."""
    return parse_io_errors(_read_records(), time.monotonic_ns() // 1000)


def parse_io_errors(records: Iterable[str], now_us: int) -> list[IoError]:
    """Return the last I/O errors among records of /dev/kmsg. ``now_us``: the time since the boot."""
    return [
        IoError(int(match["number"]), _NVME_PATH.sub("", match["disk"]), max(0, now_us - int(match["time_us"])) // 1000)
        for match in map(_ERROR.match, records)
        if match
    ][-_MAX_ERRORS:]


def _read_records() -> Iterator[str]:
    descriptor = os.open("/dev/kmsg", os.O_RDONLY | os.O_NONBLOCK)
    try:
        for _ in range(_MAX_RECORDS):
            try:
                yield os.read(descriptor, _MAX_RECORD_BYTES).decode(errors="replace")
            except BrokenPipeError:  # the next record was overwritten; reading continues with the oldest one
                continue
            except BlockingIOError:
                return
    finally:
        os.close(descriptor)
