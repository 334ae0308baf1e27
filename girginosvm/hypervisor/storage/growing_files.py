"""Lets the disk write a file while another program is still adding to it."""

from __future__ import annotations

import contextlib
import ctypes
import threading
from collections.abc import Iterator
from typing import Final

_INTERVAL_S: Final = 0.01
_SYNC_FILE_RANGE_WRITE: Final = 2
_LIBC: Final = ctypes.CDLL(None)


@contextlib.contextmanager
def writing_behind(path: str) -> Iterator[None]:
    """Keep the disk busy with what is written to a file during the block, so that its flush is short.

    The file need not exist yet. This replaces no flush, and leaves errors to it.
    """
    has_ended = threading.Event()

    def write() -> None:
        while not has_ended.wait(_INTERVAL_S):
            with contextlib.suppress(OSError), open(path, "rb", buffering=0) as file:
                _start_writing(file.fileno())

    thread = threading.Thread(target=write, name="write-behind", daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def _start_writing(descriptor: int) -> None:
    """Start to write all changed pages, which stay in the cache (sync_file_range(2))."""
    _LIBC.sync_file_range(descriptor, ctypes.c_int64(0), ctypes.c_int64(0), _SYNC_FILE_RANGE_WRITE)
