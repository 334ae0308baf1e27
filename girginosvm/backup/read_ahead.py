"""Reads a disk ahead of a reader that goes through it in order, since each chunk costs a request to the destination."""

from __future__ import annotations

import threading
from collections import OrderedDict
from concurrent.futures import Executor, Future
from typing import Final

from girginosvm.core.backup.disks import DiskSource

_AHEAD_BLOCKS: Final = 8
_KEPT_BLOCKS: Final = 3 * _AHEAD_BLOCKS


class ReadAhead:
    """Threads may share it. ``block_bytes`` is the size of the disk's chunks."""

    def __init__(self, disk: DiskSource, block_bytes: int, executor: Executor) -> None:
        self.size_bytes = disk.size_bytes
        self._disk, self._block_bytes, self._executor = disk, block_bytes, executor
        self._lock = threading.Lock()
        self._blocks: OrderedDict[int, Future[bytes | bytearray]] = OrderedDict()  # the last one was used last

    def read(self, offset: int, length: int) -> bytes:
        """Return these bytes. An error in a block that was read ahead is raised only when that block is wanted."""
        first, start = divmod(offset, self._block_bytes)
        last = (offset + length - 1) // self._block_bytes
        with self._lock:
            is_in_order = first - 1 in self._blocks
            wanted = [self._block(number) for number in range(first, last + 1)]
            for number in range(last + 1, last + 1 + _AHEAD_BLOCKS) if is_in_order else ():
                if number * self._block_bytes < self.size_bytes:
                    self._block(number)
        return b"".join(block.result() for block in wanted)[start : start + length]

    def _block(self, number: int) -> Future[bytes | bytearray]:
        if number not in self._blocks:
            offset = number * self._block_bytes
            length = min(self._block_bytes, self.size_bytes - offset)
            self._blocks[number] = self._executor.submit(self._disk.read, offset, length)
            if len(self._blocks) > _KEPT_BLOCKS:
                self._blocks.popitem(last=False)
        self._blocks.move_to_end(number)
        return self._blocks[number]
