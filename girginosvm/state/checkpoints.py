"""Checkpoints: copy committed pages from SQLite's write-ahead log into the database file (sqlite.org/wal.html).

Until then a power loss may take them, and only the journal has their entries. SQLite ignores errors of its automatic
checkpoints; here they are logged, and the journal is kept until a checkpoint succeeds.

A thread copies in small portions while entries are applied. SQLite reuses the write-ahead log only once all of it is
copied, and under a steady load the thread never gets that far. So the writer then copies the last few pages itself.
"""

from __future__ import annotations

import os
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Final

import apsw

from girginosvm.core.logger import Logger

_CHECKPOINT_PAGES: Final = 4000  # 16 MiB of write-ahead log: the writer completes the checkpoint
_PORTION_PAGES: Final = 500  # between two attempts. The journal's flushes wait for larger portions on the same disk.
_BUSY_TIMEOUT_MS: Final = 5000
_WAIT_FOR_READERS_MS: Final = 100  # short, because nothing is applied meanwhile
_REWRITE_BLOCK_BYTES: Final = 1024 * 1024
# The header of the write-ahead log has the page size at offset 8, and each frame begins with the number of its page.
_HEADER_BYTES: Final = 32
_FRAME_HEADER_BYTES: Final = 24


class Checkpoints:
    """Runs the checkpoints of the writing connection, and closes it. Use it only in the thread that writes.

    Without ``in_background`` there is no thread, and the files change only during a call.
    """

    def __init__(self, db: apsw.Connection, path: Path, log: Logger, *, in_background: bool) -> None:
        self._db, self._path, self._log = db, path, log
        self._wal_pages = self._pages_at_attempt = 0
        self._must_rewrite = True  # the last flush of the previous process may have failed
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="checkpoint") if in_background else None
        self._thread_db: apsw.Connection | None = None
        self._portion: Future[None] | None = None
        self._file: int | None = None
        db.set_busy_timeout(_BUSY_TIMEOUT_MS)
        db.set_wal_hook(self._on_commit)

    def _on_commit(self, _: apsw.Connection, _name: str, pages: int) -> int:
        if pages < self._wal_pages:  # SQLite writes from the beginning of the file again
            self._pages_at_attempt = 0
        self._wal_pages = pages
        return int(apsw.SQLITE_OK)

    def run_if_due(self) -> None:
        """Start or complete a checkpoint if the write-ahead log has grown enough. Call this after each commit.

        Pages are copied only as far as no reader needs the old ones. If the disk is too slow for the thread, this waits
        for it, so that the write-ahead log stays bounded.
        """
        new_pages = self._wal_pages - self._pages_at_attempt
        is_long = self._wal_pages >= _CHECKPOINT_PAGES
        if self._portion is not None:
            if self._portion.done() or new_pages >= _CHECKPOINT_PAGES:
                self._wait_for_thread()
                if is_long:
                    self._run(apsw.SQLITE_CHECKPOINT_PASSIVE)
        elif new_pages >= _PORTION_PAGES:
            if self._thread is not None and not self._must_rewrite:
                self._pages_at_attempt = self._wal_pages
                self._portion = self._thread.submit(self._copy_portion)
            elif self._thread is not None or is_long:
                self._run(apsw.SQLITE_CHECKPOINT_PASSIVE)

    def run_fully(self) -> bool:
        """Make all commits durable. Returns False if a reader or the disk prevents it."""
        if self._run(apsw.SQLITE_CHECKPOINT_PASSIVE):
            return True
        self._db.set_busy_timeout(_WAIT_FOR_READERS_MS)
        try:
            return self._run(apsw.SQLITE_CHECKPOINT_FULL)
        finally:
            self._db.set_busy_timeout(_BUSY_TIMEOUT_MS)

    def free_space(self) -> None:
        """Empty the write-ahead log, unless a reader or the disk prevents it."""
        self._run(apsw.SQLITE_CHECKPOINT_TRUNCATE)

    def close(self) -> None:
        """End the thread and close the database."""
        self._wait_for_thread()
        if self._thread is not None:
            self._thread.shutdown()
        if self._thread_db is not None:
            self._thread_db.close()
        self._db.close()
        if self._file is not None:
            os.close(self._file)
            self._file = None

    def _run(self, mode: int) -> bool:
        """Run a checkpoint in the writer's thread. Returns whether it is complete."""
        self._wait_for_thread()
        self._pages_at_attempt = self._wal_pages
        try:
            if self._must_rewrite:
                _, copied = self._db.wal_checkpoint("main", apsw.SQLITE_CHECKPOINT_NOOP)
                _rewrite(self._path.with_name(f"{self._path.name}-wal"), self._database_file(), copied)
                self._set_must_rewrite(False)
            pages, copied = self._db.wal_checkpoint("main", mode)
        except (apsw.Error, OSError) as error:
            self._on_error(error)
            return False
        return pages == copied

    def _copy_portion(self) -> None:
        """Runs in the thread. SQLite would leave the flush of the database file to the checkpoint that is complete."""
        if self._thread_db is None:
            self._thread_db = apsw.Connection(str(self._path), flags=apsw.SQLITE_OPEN_READWRITE)
        self._thread_db.execute("pragma schema_version").fetchall()  # opens the write-ahead log, and loads no schema
        self._thread_db.wal_checkpoint("main", apsw.SQLITE_CHECKPOINT_PASSIVE)
        os.fdatasync(self._database_file())

    def _wait_for_thread(self) -> None:
        portion, self._portion = self._portion, None
        if portion is not None and (error := portion.exception()):
            self._on_error(error)

    def _on_error(self, error: BaseException) -> None:
        if not isinstance(error, apsw.BusyError):
            self._set_must_rewrite(True)
            self._log.error("checkpoint.failed", error=f"{type(error).__name__}: {error}")

    def _set_must_rewrite(self, value: bool) -> None:
        """Meanwhile closing must not delete the write-ahead log, which may have the only durable copy of a page."""
        self._must_rewrite = value
        self._db.config(apsw.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, int(value))

    def _database_file(self) -> int:
        """It stays open as long as the database: closing a file releases the process's locks on it (fcntl(2))."""
        if self._file is None:
            self._file = os.open(self._path, os.O_RDWR | os.O_CLOEXEC)
        return self._file


def _rewrite(wal_path: Path, database: int, copied_frames: int) -> None:
    """Write the write-ahead log again, and the pages of its first ``copied_frames`` into the open file ``database``.

    After a failed flush Linux marks the pages as clean, so the next flush succeeds without writing them
    (Documentation/filesystems/vfs.rst, "Handling errors during writeback"). And SQLite does not copy again what an
    incomplete checkpoint has copied.

    No commit or checkpoint may run meanwhile. Readers notice nothing. Closing a file releases the process's locks on it
    (fcntl(2)), but SQLite has none on the write-ahead log.
    """
    try:
        wal = os.open(wal_path, os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return
    try:
        offset = 0
        while data := os.pread(wal, _REWRITE_BLOCK_BYTES, offset):
            offset += os.pwrite(wal, data, offset)
        os.fdatasync(wal)
        _copy_frames(wal, database, copied_frames)
        os.fdatasync(database)
    finally:
        os.close(wal)


def _copy_frames(wal: int, database: int, frames: int) -> None:
    """Write only the newest frame of each page, so that no reader finds an older one."""
    page_bytes = int.from_bytes(os.pread(wal, 4, 8))
    offsets = (_HEADER_BYTES + frame * (_FRAME_HEADER_BYTES + page_bytes) for frame in range(frames))
    newest = {int.from_bytes(os.pread(wal, 4, offset)): offset + _FRAME_HEADER_BYTES for offset in offsets}
    for page, offset in newest.items():
        data, position = os.pread(wal, page_bytes, offset), (page - 1) * page_bytes
        while data:
            written = os.pwrite(database, data, position)
            data, position = data[written:], position + written
