"""Limits the sum of what several processes send."""

from __future__ import annotations

import fcntl
import os
import select
import struct
import time
from typing import Final

from girginosvm.core.parsing.units import MIB
from girginosvm.core.system import linux_calls

# QEMU has so much of a disk on its way at a time. While that waits, the guest would stand still for each further disk
# that QEMU begins to copy. So a connection may send it early, with room for the headers, and the wait follows.
HEAD_START_BYTES: Final = 17 * MIB
_MAX_CREDIT_S: Final = 0.05  # makes up for a late end of a wait
_TIME: Final = struct.Struct("d")


class RateLimit:
    """One rate for this process and for those that it forks. Each of them may use it in one thread."""

    def __init__(self, mib_s: int) -> None:
        self._bytes_per_s = mib_s * MIB
        self._head_start_bytes = HEAD_START_BYTES
        self._due = linux_calls.memfd_create("rate-limit")  # the time at which all that was counted may have been sent
        os.pwrite(self._due, _TIME.pack(0), 0)
        self._ended = os.eventfd(0)

    def wait(self, size_bytes: int) -> None:
        """Count data, and return when it may be sent."""
        fcntl.lockf(self._due, fcntl.LOCK_EX)
        try:
            start_s = max(_TIME.unpack(os.pread(self._due, _TIME.size, 0))[0], time.monotonic() - _MAX_CREDIT_S)
            os.pwrite(self._due, _TIME.pack(start_s + size_bytes / self._bytes_per_s), 0)
        finally:
            fcntl.lockf(self._due, fcntl.LOCK_UN)
        self._head_start_bytes -= size_bytes
        if self._head_start_bytes < 0:
            select.select([self._ended], (), (), max(0, start_s - time.monotonic()))

    def end(self) -> None:
        """Let no process wait any more."""
        os.eventfd_write(self._ended, 1)
