"""Writes a raw volume past the page cache, where its file system can do that.

That saves processor time, and a restore does not fill the memory of the host with data that waits for the disk.
"""

from __future__ import annotations

import contextlib
import fcntl
import mmap
import os
import threading
from typing import Final

_ALIGNMENT_BYTES: Final = 64 << 10  # a multiple of every size of sectors


class _ThreadBuffer(threading.local):
    """O_DIRECT needs aligned memory."""

    memory: mmap.mmap | None = None

    def with_content(self, data: bytes) -> mmap.mmap:
        if self.memory is None or len(self.memory) != len(data):
            self.memory = mmap.mmap(-1, len(data))
        self.memory[:] = data
        return self.memory


class DirectWriter:
    """Several threads may write ranges that do not overlap. The methods raise OSError."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
        self._buffer = _ThreadBuffer()
        self._unaligned: list[tuple[int, bytes]] = []
        with contextlib.suppress(OSError):  # the file system has no O_DIRECT
            fcntl.fcntl(descriptor, fcntl.F_SETFL, self._flags | os.O_DIRECT)

    def write(self, offset: int, data: bytes) -> None:
        """Write data. What is not aligned, as the end of a disk can be, waits in memory for ``finish``."""
        if offset % _ALIGNMENT_BYTES or len(data) % _ALIGNMENT_BYTES:
            self._unaligned.append((offset, data))
        elif data:
            self._write_all(offset, self._buffer.with_content(data))

    def finish(self) -> None:
        """Return when all data is durable. No thread may write meanwhile."""
        fcntl.fcntl(self._descriptor, fcntl.F_SETFL, self._flags)
        for offset, data in self._unaligned:
            self._write_all(offset, data)
        os.fsync(self._descriptor)

    def _write_all(self, offset: int, data: bytes | mmap.mmap) -> None:
        done = 0
        while done < len(data):
            done += os.pwrite(self._descriptor, memoryview(data)[done:], offset + done)
