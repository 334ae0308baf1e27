"""Sends and receives files, with a progress bar on a terminal."""

from __future__ import annotations

import contextlib
import os
import stat
import time
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Final, cast

from girginosvm.cli.client import open_upload
from girginosvm.cli.display.output import Console
from girginosvm.cli.display.progress import format_speed
from girginosvm.core.parsing.units import format_size

_REDRAW_S: Final = 0.1


class _CountedFile:
    """A file that reports how much is read from it."""

    def __init__(self, file: IO[bytes], count: Callable[[int], None]) -> None:
        self._file, self._count = file, count

    def read(self, size: int) -> bytes:
        data = self._file.read(size)
        self._count(len(data))
        return data

    def fileno(self) -> int:
        return self._file.fileno()

    def tell(self) -> int:
        return self._file.tell()


@contextlib.contextmanager
def open_with_progress(path: str, console: Console) -> Iterator[IO[bytes]]:
    """Open a file, a URL or standard input for an upload."""
    with open_upload(path) as file:
        status = os.fstat(file.fileno())
        with _progress("uploading", status.st_size if stat.S_ISREG(status.st_mode) else 0, console) as count:
            yield cast("IO[bytes]", _CountedFile(file, count))


def save(chunks: Iterable[bytes], file: IO[bytes], console: Console) -> int:
    """Write a download to a file, and return its size."""
    size_bytes = 0
    with _progress("downloading", 0, console) as count:
        for chunk in chunks:
            size_bytes += file.write(chunk)
            count(len(chunk))
    return size_bytes


@contextlib.contextmanager
def _progress(text: str, total_bytes: int, console: Console) -> Iterator[Callable[[int], None]]:
    """Yield a function that takes the size of each chunk. ``total_bytes`` is 0 if the size is not known."""
    if not console.stderr_is_tty:
        yield lambda _: None
        return
    from girginosvm.cli.display.progress_bar import ProgressBar  # imports rich

    bar, started_s = ProgressBar(console.stderr), time.monotonic()
    done_bytes, drawn_s = 0, started_s

    def count(size: int) -> None:
        nonlocal done_bytes, drawn_s
        done_bytes += size
        if (now_s := time.monotonic()) - drawn_s < _REDRAW_S and done_bytes != total_bytes:
            return
        drawn_s, rate = now_s, max(1, int(done_bytes / max(now_s - started_s, _REDRAW_S)))
        transfer = {"done_bytes": done_bytes, "total_bytes": total_bytes, "rate_bytes_s": rate}
        if total_bytes:
            speed = format_speed(transfer | {"remaining_s": max(0, total_bytes - done_bytes) // rate})
            bar.show(text, 100 * done_bytes / total_bytes, speed)
        else:
            bar.show(text, None, format_size(done_bytes) + format_speed(transfer))

    try:
        bar.show(text, 0 if total_bytes else None)
        yield count
    finally:
        bar.clear()
