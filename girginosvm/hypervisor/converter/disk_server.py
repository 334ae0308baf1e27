"""Offers a disk of a VM over NBD to a program without rights.

The program sees only what a guest would see. If it could open a qcow2 file itself, it could give it a backing file.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Final

from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.storage.sources import is_rbd
from girginosvm.core.system.scratch import scratch_directory
from girginosvm.hypervisor.process import ProcessResult
from girginosvm.hypervisor.sandbox import SANDBOX_ID
from girginosvm.hypervisor.storage import qemu_nbd
from girginosvm.hypervisor.storage.qemu_img import CacheMode

_POLL_S: Final = 0.005


def share(path: Path, mode: int) -> None:
    """Give the group of sandboxed programs the rights in ``mode``. Without root they have our own user."""
    if os.geteuid() == 0:
        os.chown(path, -1, SANDBOX_ID)
    path.chmod(mode)


@contextlib.contextmanager
def shared_directory() -> Iterator[Path]:
    """Yield a directory that sandboxed programs can enter. Its path is short enough for sockets."""
    with scratch_directory("import") as name:
        share(Path(name), 0o750)
        yield Path(name)


@contextlib.contextmanager
def flushing(disk: TargetDisk) -> Iterator[None]:
    """Flush a disk after the block. QEMU does not report a flush that fails when it closes the disk; this does."""
    if is_rbd(disk.path):  # without a cache, Ceph has stored each write that it has confirmed
        yield
        return
    with open(disk.path, "rb") as file:
        yield
        os.fsync(file.fileno())


def cache_mode(disk: TargetDisk) -> CacheMode:
    """Return the mode that leaves the page cache to the guests, if the file system has it."""
    if is_rbd(disk.path):
        return "none"
    try:
        os.close(os.open(disk.path, os.O_RDONLY | os.O_DIRECT))
    except OSError:
        return "writeback"
    return "none"


def write_error(disk: TargetDisk, result: ProcessResult) -> HostError:
    """Return the error for a program of QEMU that could not use a disk."""
    code = "disk-full" if "No space left" in result.err or "Disk quota" in result.err else "volume-failed"
    return HostError(code, f"cannot write {disk.path}: {result.err.strip()[-500:] or f'exit code {result.code}'}")


@contextlib.asynccontextmanager
async def serve(disk: TargetDisk, *, is_writable: bool) -> AsyncIterator[Path]:
    """Yield the socket. A writable disk takes exactly one connection."""
    with shared_directory() as directory:
        socket, cache = directory / "disk", cache_mode(disk)
        served = qemu_nbd.ServedDisk(
            disk.path, disk.format, is_read_only=not is_writable, cache=cache, has_native_aio=cache == "none"
        )
        server = asyncio.create_task(qemu_nbd.serve(served, socket, sandbox="none"))
        try:
            if not await qemu_nbd.wait_until_ready(server, socket, poll_s=_POLL_S):
                raise write_error(disk, server.result())
            share(socket, 0o660)
            yield socket
            if is_writable and ((result := await server).code or "Failed to flush" in result.err):
                raise write_error(disk, result)
        finally:
            await qemu_nbd.stop(server)
