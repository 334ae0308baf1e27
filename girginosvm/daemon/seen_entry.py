"""Keeps a node from acting on a database that is older than its own last work.

A power failure takes the last commits of the database, and without a leader Raft cannot tell which entries of its
journal are committed. So before the agent acts on an entry, it flushes the position of that entry to a small file. At
its next start the Raft process applies the journal up to there, also without a leader.
"""

from __future__ import annotations

import asyncio
import os
import struct
import zlib
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.action import Command
from girginosvm.core.log_entries import Entry
from girginosvm.core.logger import Logger
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.features.shared.context import ReadFn
from girginosvm.state.reader import Reader

FILE_NAME: Final = "seen"  # in the directory of Raft, so that a join or a restore takes it away with the journal
# A disk that hangs must not keep a node from stopping a guest. Raft takes a disk for stalled after the same time.
_FLUSH_LIMIT_S: Final = 3.0
_POSITION: Final = struct.Struct("<Qq")


class Position(NamedTuple):
    """The index and the timestamp of a log entry."""

    log_index: int = 0
    at_ms: int = 0


def read_position(path: Path, member: str) -> Position:
    """Return the last entry that the agent has seen; none if the file is missing, damaged or of another member ID."""
    try:
        data = path.read_bytes()
    except OSError:
        return Position()
    body = data[: _POSITION.size]
    return Position(*_POSITION.unpack(body)) if data == _with_checksum(body, member) else Position()


def entries_to_repeat(seen: Position, entries: Sequence[Entry], applied_index: int) -> list[Entry]:
    """Return the entries of the journal that the database has lost although the agent has seen them.

    There are none if the journal lacks one of them, or has another entry at that position.
    """
    lost = [entry for entry in entries if applied_index < entry.index <= seen.log_index]
    is_complete = lost and len(lost) == seen.log_index - applied_index and lost[-1].timestamp_ms == seen.at_ms
    return lost if is_complete else []


class SeenEntry:
    """Reads and proposes for the agent, and returns each result only when the file has its position."""

    def __init__(self, path: Path, member: str, query_database: ReadFn, log: Logger) -> None:
        self._path, self._member, self._query_database, self._log = path, member, query_database, log
        self._wanted = read_position(path, member)
        self._flushed = Position()  # the last process may have ended before its flush
        self._flush: asyncio.Future[None] | None = None
        self._is_stalled = False
        self._last_error = ""

    async def is_database_behind(self) -> bool:
        """Return whether the database lacks entries that this node has acted on."""
        wanted = self._wanted
        return await self._query_database(lambda reader: reader.applied_index) < wanted.log_index

    async def read[T](self, fetch: Callable[[Reader], T], /) -> T:
        """Call ``fetch`` with a reader of one consistent state, and return its result."""
        result, position = await self._query_database(
            lambda reader: (fetch(reader), Position(reader.applied_index, reader.log_time_ms))
        )
        self._wanted = max(self._wanted, position)
        while self._flushed < position and not self._is_stalled:
            self._flush = self._flush or asyncio.ensure_future(self._flush_wanted())
            if (await asyncio.wait([self._flush], timeout=_FLUSH_LIMIT_S))[1]:
                self._is_stalled = True
                self._log.error("seen-entry.stalled", detail=f"the disk of {self._path} does not respond")
        return result

    async def propose(self, propose: Callable[[Command], Awaitable[object]], command: Command) -> object:
        """Propose a command, and return its result."""
        result = await propose(command)
        await self.read(lambda reader: None)
        return result

    async def _flush_wanted(self) -> None:
        """Write the newest position for all who wait. After an error they go on, and the next entry is the retry."""
        position = self._wanted
        try:
            await asyncio.to_thread(_overwrite, self._path, _with_checksum(_POSITION.pack(*position), self._member))
            self._last_error = ""
        except OSError as error:
            if str(error) != self._last_error:
                self._log.error("seen-entry.failed", detail=f"cannot write {self._path}: {error.strerror}")
            self._last_error = str(error)
        finally:
            self._flushed, self._flush, self._is_stalled = position, None, False


def _with_checksum(body: bytes, member: str) -> bytes:
    return body + zlib.crc32(member.encode() + body).to_bytes(4, "little")


def _overwrite(path: Path, data: bytes) -> None:
    """Write in place, which needs one flush and no free space. A disk writes one sector wholly or not at all."""
    is_new = not path_checks.exists(path)
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        os.pwrite(descriptor, data, 0)
        os.fdatasync(descriptor)
    finally:
        os.close(descriptor)
    if is_new:
        fsync_path(path.parent)
