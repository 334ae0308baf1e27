"""Checkpoints: copy committed pages from SQLite's write-ahead log into the database file (sqlite.org/wal.html).

Until then a power loss may take them, and only the journal has their entries. SQLite ignores errors of its automatic
checkpoints; here they are logged, and the journal is kept until a checkpoint succeeds.

After a failed flush Linux marks the pages as clean, so the next flush succeeds without writing them
(Documentation/filesystems/vfs.rst, "Handling errors during writeback"). The next checkpoint copies the pages of the
database again. Those of the write-ahead log are rewritten here.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import apsw

from girginosvm.core.logger import Logger

# A checkpoint is due after 16 MiB of write-ahead log, so that pages which many commands change are copied and flushed
# only once.
_CHECKPOINT_PAGES: Final = 4000
_RETRY_PAGES: Final = 500  # after an incomplete checkpoint
_BUSY_TIMEOUT_MS: Final = 5000
_WAIT_FOR_READERS_MS: Final = 100  # short, because nothing is applied meanwhile
_REWRITE_BLOCK_BYTES: Final = 1024 * 1024


class Checkpoints:
    """Runs the checkpoints of the writing connection. Use it only in the thread that writes."""

    def __init__(self, db: apsw.Connection, path: Path, log: Logger) -> None:
        self._db, self._log = db, log
        self._wal = path.with_name(f"{path.name}-wal")
        self._wal_pages, self._next_checkpoint_pages = 0, _CHECKPOINT_PAGES
        self._must_rewrite_wal = True  # the last flush of the previous process may have failed
        db.set_busy_timeout(_BUSY_TIMEOUT_MS)
        db.set_wal_hook(self._on_commit)

    def _on_commit(self, _: apsw.Connection, _name: str, pages: int) -> int:
        if pages < self._wal_pages:  # SQLite writes from the beginning of the file again
            self._next_checkpoint_pages = _CHECKPOINT_PAGES
        self._wal_pages = pages
        return int(apsw.SQLITE_OK)

    def run_if_due(self) -> None:
        """Run a checkpoint if the write-ahead log has grown enough.

        Call this after each commit. Pages are copied only as far as no reader needs the old ones.
        """
        if self._wal_pages >= self._next_checkpoint_pages:
            is_complete = self._run(apsw.SQLITE_CHECKPOINT_PASSIVE)
            self._next_checkpoint_pages = _CHECKPOINT_PAGES if is_complete else self._wal_pages + _RETRY_PAGES

    def run_fully(self) -> bool:
        """Make all commits durable. Returns False if a reader or the disk prevents it."""
        if self._run(apsw.SQLITE_CHECKPOINT_PASSIVE):
            return True
        self._db.set_busy_timeout(_WAIT_FOR_READERS_MS)
        try:
            return self._run(apsw.SQLITE_CHECKPOINT_FULL)
        finally:
            self._db.set_busy_timeout(_BUSY_TIMEOUT_MS)

    def _run(self, mode: int) -> bool:
        try:
            if self._must_rewrite_wal:
                self._rewrite_wal()
            self._db.execute("pragma synchronous=full")
            try:
                pages, copied = self._db.wal_checkpoint("main", mode)
            finally:
                self._db.execute("pragma synchronous=normal")
        except apsw.BusyError:
            return False
        except (apsw.Error, OSError) as error:
            self._must_rewrite_wal = True
            self._log.error("checkpoint.failed", error=f"{type(error).__name__}: {error}")
            return False
        self._must_rewrite_wal = False
        return pages == copied

    def _rewrite_wal(self) -> None:
        """Write the write-ahead log again unchanged, so that the next flush has something to write.

        Readers notice nothing. Closing a file releases the process's locks on it (fcntl(2)), but SQLite has its locks
        on the other two files.
        """
        try:
            file = os.open(self._wal, os.O_RDWR | os.O_CLOEXEC)
        except FileNotFoundError:
            return
        try:
            offset = 0
            while data := os.pread(file, _REWRITE_BLOCK_BYTES, offset):
                offset += os.pwrite(file, data, offset)
            os.fdatasync(file)
        finally:
            os.close(file)
