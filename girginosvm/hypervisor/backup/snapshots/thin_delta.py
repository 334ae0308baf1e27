"""Compares two volumes of a thin pool with thin_delta(8), which reads a snapshot of the pool's metadata.

A pool has at most one such snapshot, and it outlasts a boot. A file marks it as ours, from before it is made until it
is released. One of another program is neither read nor released.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final
from weakref import WeakValueDictionary
from xml.parsers import expat

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.backup.exports import BITMAP_GRANULARITY_BYTES
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.hypervisor.process import run, run_checked
from girginosvm.hypervisor.storage.lvm import LogicalVolume

_PROGRAM: Final = "thin_delta"
_FIRST_CORRECT: Final = (1, 0, 6)  # 1.0.0 to 1.0.5 take blocks for shared that only follow a shared one
_TIMEOUT_S: Final = 600
_SECTOR_BYTES: Final = 512
_HELD_ROOT: Final = 6  # the number of a word in the status of a pool
_NONE_HELD: Final = "-"
_locks: Final[WeakValueDictionary[str, asyncio.Lock]] = WeakValueDictionary()  # by the UUID of a pool


async def require_program() -> None:
    """Raise HostError unless the host has a thin_delta that can be believed."""
    found = re.search(r"(\d+)\.(\d+)\.(\d+)", await run_checked(_PROGRAM, "--version"))
    if found is None or tuple(map(int, found.groups())) < _FIRST_CORRECT:
        raise HostError("program-missing", "thin_delta is older than 1.0.6")


class PoolMetadata:
    """The metadata of one thin pool. ``directory`` is ours, and outlasts a boot. The methods raise HostError."""

    def __init__(self, pool: LogicalVolume, directory: Path) -> None:
        self._device = "-".join(name.replace("-", "--") for name in (pool.vg_name, pool.lv_name))
        self._mark = directory / f"{pool.lv_uuid}.reserved"
        self._lock = _locks.setdefault(pool.lv_uuid, asyncio.Lock())

    @contextlib.asynccontextmanager
    async def reserved(self) -> AsyncIterator[None]:
        """Hold a new snapshot of the metadata. What was read in the block counts only if this raises nothing."""
        async with self._lock:
            await self._release_own()
            if await self._held_root() != _NONE_HELD:
                raise HostError("program-failed", "another program holds the metadata snapshot of the thin pool")
            await self._set_mark(is_set=True)
            if (result := await run(*self._message("reserve_metadata_snap"), timeout_s=_TIMEOUT_S)).code:
                await self._set_mark(is_set=False)
                raise HostError("program-failed", f"dmsetup has failed: {result.err.strip()[-500:]}")
            root = await self._held_root()
            try:
                yield
            finally:
                is_intact = await self._held_root() == root != _NONE_HELD
                await (self._release_own() if is_intact else self._set_mark(is_set=False))
            if not is_intact:
                raise HostError("program-failed", "another program has released the metadata snapshot of the thin pool")

    async def release_leftover(self) -> None:
        """Release the snapshot that a crash or a cancellation has left."""
        if not self._lock.locked():
            async with self._lock:
                await self._release_own()

    async def differences(self, older: LogicalVolume, newer: LogicalVolume) -> tuple[ByteRange, ...]:
        """Return the ranges in which two volumes have not the same block of the pool, unless neither has any."""
        report = _Report()
        result = await run(
            *(_PROGRAM, "--metadata-snap", "--snap1", older.thin_id, "--snap2", newer.thin_id),
            f"/dev/mapper/{self._device}_tmeta",
            timeout_s=_TIMEOUT_S,
            max_bytes=1000,
            on_output=report.feed,
            ends_with_us=True,
        )
        if result.code or not report.is_complete:
            raise HostError("program-failed", f"thin_delta has failed: {result.err.strip() or result.out[:200]}")
        return tuple(report.ranges)

    async def _release_own(self) -> None:
        if path_checks.exists(self._mark):
            if await self._held_root() != _NONE_HELD:
                await run_checked(*self._message("release_metadata_snap"), timeout_s=_TIMEOUT_S)
            await self._set_mark(is_set=False)

    def _message(self, text: str) -> tuple[str, ...]:
        return "dmsetup", "message", f"{self._device}-tpool", "0", text

    async def _held_root(self) -> str:
        status = (await run_checked("dmsetup", "status", "--noflush", f"{self._device}-tpool")).strip()
        if len(words := status.split()) <= _HELD_ROOT:
            raise HostError("program-failed", f"the thin pool has failed: {status}")
        return words[_HELD_ROOT]

    async def _set_mark(self, *, is_set: bool) -> None:
        def change() -> None:
            self._mark.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            if is_set:
                write_file(self._mark, b"")
            else:
                self._mark.unlink(missing_ok=True)
            fsync_path(self._mark.parent)

        try:
            await asyncio.to_thread(change)
        except OSError as error:
            raise disk_error("directory-refused", str(self._mark), error) from error


class _Report:
    """Reads the XML of thin_delta as it arrives, since a fragmented disk has millions of lines.

    All in it counts as changed that is not called the same."""

    def __init__(self) -> None:
        self.ranges: list[ByteRange] = []
        self._block_bytes = 0
        self._ended: list[str] = []
        self._is_damaged = False
        self._parser = expat.ParserCreate()
        self._parser.StartElementHandler, self._parser.EndElementHandler = self._start, self._end

    @property
    def is_complete(self) -> bool:
        return self._ended == ["diff", "superblock"] and self._block_bytes > 0 and not self._is_damaged

    def feed(self, data: bytes) -> None:
        try:
            self._parser.Parse(data)
        except expat.ExpatError, KeyError, ValueError:
            self._is_damaged = True

    def _start(self, name: str, values: dict[str, str]) -> None:
        if name == "superblock":
            self._block_bytes = int(values["data_block_size"]) * _SECTOR_BYTES
        elif name not in ("diff", "same"):
            start = int(values["begin"]) * self._block_bytes
            end = start + int(values["length"]) * self._block_bytes
            if self.ranges and 0 <= start - sum(self.ranges[-1]) < BITMAP_GRANULARITY_BYTES:
                start = self.ranges.pop()[0]  # no whole chunk of a backup lies between them
            self.ranges.append((start, end - start))

    def _end(self, name: str) -> None:
        if name in ("diff", "superblock"):
            self._ended.append(name)
