"""Runs the work on chunks in several threads. Hashing, compression and transfers release the interpreter's lock."""

from __future__ import annotations

import ctypes
import os
import threading
from collections.abc import Callable, Iterable
from typing import Final

type OnProgress = Callable[[int, int], None]  # gets the bytes that are done, and all bytes

# Up to four threads compute, while two wait for the destination. Each holds up to one pack in memory.
THREADS: Final = min(len(os.sched_getaffinity(0)), 4) + 2

_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD, _M_ARENA_MAX = -1, -3, -8  # mallopt(3)


def reuse_freed_memory() -> None:
    """Let all threads of the process share one heap, which keeps freed chunks and packs for the next ones.

    By default glibc returns them to the kernel, and the page faults cost a fifth of a backup's processor time.
    """
    libc = ctypes.CDLL(None)
    for option, value in ((_M_ARENA_MAX, 1), (_M_MMAP_THRESHOLD, 32 << 20), (_M_TRIM_THRESHOLD, 128 << 20)):
        libc.mallopt(option, value)


def for_each[T](items: Iterable[T], work: Callable[[T], object]) -> None:
    """Call ``work`` for each item. Items are taken when a thread is free, and none after the first error.

    The error is raised when all threads have ended, so that none uses a disk or store that the caller then closes.
    """
    remaining = iter(items)
    taking = threading.Lock()
    failures: list[BaseException] = []

    def run() -> None:
        try:
            while not failures:
                with taking:
                    try:
                        item = next(remaining)
                    except StopIteration:
                        return
                work(item)
        except BaseException as error:
            failures.append(error)

    threads = [threading.Thread(target=run, daemon=True) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    try:
        for thread in threads:
            thread.join()
    except BaseException as interruption:
        failures.append(interruption)
        for thread in threads:
            thread.join()
        raise
    if failures:
        raise failures[0]


class Progress:
    """Adds up what the threads have done, and reports it from one thread at a time."""

    def __init__(self, total_bytes: int, report: OnProgress | None) -> None:
        self._done_bytes = 0
        self._total_bytes = total_bytes
        self._report = report
        self._lock = threading.Lock()
        self.add(0)

    def add(self, done_bytes: int) -> None:
        with self._lock:
            self._done_bytes += done_bytes
            if self._report:
                self._report(self._done_bytes, self._total_bytes)
