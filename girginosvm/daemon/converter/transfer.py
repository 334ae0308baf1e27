"""Makes the copy of one disk equal to its original, with one read of each.

A disk consists of blocks, and a block of chunks. For each block we send a line with the checksums of our chunks. The
source answers with one mark for each chunk: ``=`` keep it, ``0`` zero it, ``D`` replace it. The data of the ``D``
chunks follows. Neither side waits for the other, and the source names no offset and no length.
"""

from __future__ import annotations

import asyncio
import collections
import contextlib
import hashlib
import re
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Final, NamedTuple

from girginosvm.backup.stores.bandwidth import BandwidthLimit
from girginosvm.core.converter.source import SourceDisk, TargetDisk
from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter.local_copy import LocalCopy
from girginosvm.daemon.converter.source_host import Program, SourceHost, script
from girginosvm.daemon.converter.values import not_understood

BLOCK_BYTES: Final = 4 * MIB
CHUNK_BYTES: Final = MIB // 8
_CLEARED_BYTES: Final = 16 * MIB
_HASHING_THREADS: Final = 4
_BLOCK_TIMEOUT_S: Final = 300.0


class _Reader(NamedTuple):
    """The program for the source, and what it reads before the checksums."""

    argv: tuple[str, ...]
    first_input: bytes
    chunk_bytes: int


async def copy_disk(
    host: SourceHost,
    disk: SourceDisk,
    target: TargetDisk,
    *,
    is_exact: bool,
    limit: BandwidthLimit,
    on_compared: Callable[[int], None],
) -> int:
    """Return how many bytes were sent. Unless ``is_exact``, the source may skip blocks that it cannot read."""
    reader = _choose_reader(await host.python(), disk, is_exact)
    with LocalCopy(target, reader.chunk_bytes) as copy:
        copy.open(disk.size_bytes)
        async with host.start(*reader.argv) as program:
            try:
                copied_bytes = await run_beside(
                    _apply_changes(program, copy, _blocks(disk, reader), limit, on_compared),
                    _send_checksums(program, copy, _blocks(disk, reader), reader.first_input),
                )
            except asyncio.IncompleteReadError:
                copied_bytes = None
            end = await program.finish()
        if copied_bytes is None or end.status or end.output:
            reason = end.errors or phrase("the program that reads the disk has ended unexpectedly")
            raise Invalid(
                "import-source-invalid",
                phrase("the source cannot read {path}: {reason}", path=disk.path, reason=reason),
                hint=phrase("check the disk and its storage on the source"),
            )
        await asyncio.to_thread(copy.finish)
    return copied_bytes


async def clear_rest(target: TargetDisk, start: int) -> None:
    """Set a copy to zeros from this offset on. A trial boot may have moved the second partition table there."""
    with LocalCopy(target, BLOCK_BYTES) as copy:
        copy.open(start)
        for offset in range(start, end := copy.size_bytes(), _CLEARED_BYTES):
            await asyncio.to_thread(copy.clear, offset, min(_CLEARED_BYTES, end - offset))
        await asyncio.to_thread(copy.finish)


async def run_beside[T](main: Coroutine[Any, Any, T], companion: Coroutine[Any, Any, None]) -> T:
    """Return the result of ``main``, or raise the first error of either. The companion ends with it."""
    try:
        async with asyncio.TaskGroup() as group:
            task = group.create_task(companion)
            result = group.create_task(main)
            result.add_done_callback(lambda _: task.cancel())
    except BaseExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return result.result()


def _choose_reader(python: str, disk: SourceDisk, is_exact: bool) -> _Reader:
    if not python:
        zeros = hashlib.sha256(bytes(BLOCK_BYTES)).hexdigest()
        return _Reader(
            ("sh", "-c", script("send_changes.sh"), "sh", disk.path, str(BLOCK_BYTES), zeros), b"", BLOCK_BYTES
        )
    code = script("send_changes.py").encode()
    loader = f"import sys; exec(sys.stdin.buffer.read({len(code)}))"
    sizes = map(str, (disk.size_bytes, BLOCK_BYTES, CHUNK_BYTES))
    mode = "exact" if is_exact else "lenient"
    return _Reader((python, "-IBc", loader, disk.path, disk.format, *sizes, mode), code, CHUNK_BYTES)


def _blocks(disk: SourceDisk, reader: _Reader) -> Iterator[range]:
    """Yield the offsets of the chunks of each block."""
    for offset in range(0, disk.size_bytes, BLOCK_BYTES):
        yield range(offset, min(offset + BLOCK_BYTES, disk.size_bytes), reader.chunk_bytes)


async def _send_checksums(program: Program, copy: LocalCopy, blocks: Iterator[range], first_input: bytes) -> None:
    pending: collections.deque[asyncio.Task[list[str]]] = collections.deque()

    async def send_until(remaining: int) -> None:
        while len(pending) > remaining:
            program.stdin.write(" ".join(await pending.popleft()).encode() + b"\n")
            await program.stdin.drain()

    try:
        with contextlib.suppress(BrokenPipeError):  # the end of the output tells why the reader has gone
            program.stdin.write(first_input)
            for block in blocks:
                pending.append(asyncio.create_task(asyncio.to_thread(copy.checksums, block)))
                await send_until(_HASHING_THREADS - 1)
            await send_until(0)
            program.stdin.write_eof()
    finally:
        await asyncio.gather(*pending, return_exceptions=True)


async def _apply_changes(
    program: Program,
    copy: LocalCopy,
    blocks: Iterator[range],
    limit: BandwidthLimit,
    on_compared: Callable[[int], None],
) -> int:
    def write(offset: int, length: int, data: bytes | None) -> None:
        limit.wait(len(data or b""))
        copy.replace(offset, length, data)

    async def receive(length: int) -> bytes:
        async with asyncio.timeout(_BLOCK_TIMEOUT_S):
            return await program.stdout.readexactly(length)

    copied_bytes = 0
    for block in blocks:
        marks = await receive(len(block))
        if marks.strip(b"=0D"):
            raise not_understood(marks.decode(errors="replace"))
        for run in re.finditer(rb"D+|0+", marks):
            offset = block[run.start()]
            length = min(len(run[0]) * block.step, block.stop - offset)
            data = await receive(length) if run[0].startswith(b"D") else None
            await asyncio.to_thread(write, offset, length, data)
            copied_bytes += len(data or b"")
        on_compared(block.stop - block.start)
    return copied_bytes
