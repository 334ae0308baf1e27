"""Starts qemu-nbd(8) for a disk that no QEMU has open: for one connection of this process, or on a socket."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import shutil
import signal
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final, Literal
from urllib.parse import quote

import msgspec

from girginosvm.core.storage.sources import Rbd, needs_network, qemu_address, source_of
from girginosvm.core.system.threads import in_own_thread
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.process import ProcessResult, run
from girginosvm.hypervisor.sandbox import without_network
from girginosvm.hypervisor.storage.qemu_img import COPY_TIMEOUT_S, CacheMode, run_without_rights

_PROGRAM: Final = "qemu-nbd"
_CLOSE_S: Final = 5
# Otherwise qemu-nbd gets new memory from the kernel for each request, which doubles its processor time. See mallopt(3).
_REUSING_MEMORY: Final = ("/usr/bin/env", f"MALLOC_MMAP_THRESHOLD_={16 << 20}", f"MALLOC_TRIM_THRESHOLD_={64 << 20}")


class ServedDisk(msgspec.Struct, frozen=True):
    """A disk, and how qemu-nbd opens it. With ``snapshot``, it serves that snapshot inside the disk."""

    path: str
    format: str
    is_read_only: bool = False
    cache: CacheMode | None = None
    has_native_aio: bool = False
    snapshot: str | None = None


def _command(disk: ServedDisk, *server_options: str) -> tuple[str, ...]:
    source = source_of(disk.path)
    if isinstance(source, Rbd):
        source = Rbd(disk.path, disk.snapshot or "")
        is_read_only = disk.is_read_only or bool(disk.snapshot)
        disk = msgspec.structs.replace(disk, is_read_only=is_read_only, has_native_aio=False, snapshot=None)
    return (
        _PROGRAM,
        *(("--read-only",) if disk.is_read_only else ()),
        f"--format={disk.format}",
        *((f"--cache={disk.cache}",) if disk.cache else ()),
        *(("--aio=native",) if disk.has_native_aio else ()),
        *(() if disk.snapshot is None else (f"--load-snapshot=snapshot.name={disk.snapshot}",)),
        *server_options,
        "--",
        qemu_address(source).name,
    )


def is_installed() -> bool:
    """Return whether the host has qemu-nbd."""
    return shutil.which(_PROGRAM) is not None


def connect_for_writing(connection: NbdConnection, path: str, disk_format: str) -> None:
    """Give a connection a server of its own that takes many writes, and ends with it. Raises OSError."""
    if not isinstance(source_of(path), Rbd):
        os.stat(path)  # libnbd would only say that the server has gone
    connection.connect_to_program(*_REUSING_MEMORY, *_command(ServedDisk(path, disk_format, cache="writeback")))


@contextlib.asynccontextmanager
async def connected(disk: ServedDisk) -> AsyncIterator[NbdConnection]:
    """Yield a connection with a server of its own. The disk is free again after the block. Raises OSError."""
    opened = contextlib.ExitStack()
    connection = opened.enter_context(NbdConnection())
    try:
        await in_own_thread(lambda: connection.connect_to_program(*_command(disk)), "nbd")
        yield connection
    finally:
        await asyncio.shield(in_own_thread(opened.close, "nbd"))  # this waits for qemu-nbd


async def serve(
    disk: ServedDisk, socket: Path, *, sandbox: Literal["none", "no-network"], name: str = ""
) -> ProcessResult:
    """Serve a disk on a socket, as the export ``name``, and return how the server has ended. Run this as a task.

    A writable disk takes exactly one connection; a read-only one takes any number, until ``stop``. The server ends with
    this process. Raises HostError ``program-missing`` or ``program-timeout``."""
    command = _command(
        disk,
        *(("--persistent", "--shared=0") if disk.is_read_only else ()),
        f"--socket={socket}",
        f"--pid-file={_ready_file(socket)}",
        *((f"--export-name={name}",) if name else ()),
    )
    if needs_network(command):
        return await _serve_from_ceph(command, socket)
    prefix = without_network() if sandbox == "no-network" else ()
    return await run(*prefix, *command, timeout_s=COPY_TIMEOUT_S, ends_with_us=True)


async def serve_untrusted(options: str, source: int, socket: Path) -> ProcessResult:
    """As ``serve``, without rights, for one connection that reads. ``options`` name the inherited file ``source``."""
    places = (f"--socket={socket}", f"--pid-file={_ready_file(socket)}")
    return await run_without_rights(
        *_REUSING_MEMORY, _PROGRAM, "--read-only", *places, "--image-opts", options, source=source
    )


async def _serve_from_ceph(command: tuple[str, ...], socket: Path) -> ProcessResult:
    """A cancellation lets the server close its disk. Ceph would keep the watch of a killed one for 30 s."""
    _ready_file(socket).unlink(missing_ok=True)
    server = asyncio.create_task(run(*command, timeout_s=COPY_TIMEOUT_S, ends_with_us=True))
    try:
        return await asyncio.shield(server)
    except asyncio.CancelledError:
        if not server.done():
            with contextlib.suppress(OSError, ValueError):  # it has not opened the disk yet
                os.kill(int(_ready_file(socket).read_bytes()), signal.SIGTERM)
                await asyncio.wait([server], timeout=_CLOSE_S)
        raise
    finally:
        await stop(server)


def _ready_file(socket: Path) -> Path:
    """Return the file that qemu-nbd writes when it has opened the disk."""
    return socket.with_suffix(".pid")


async def wait_until_ready(
    server: asyncio.Task[object], socket: Path, *, poll_s: float, timeout_s: float = math.inf
) -> bool:
    """Return True when a task that runs ``serve`` takes connections; False if it ends or the time passes first."""
    polls = 0
    while polls * poll_s < timeout_s:
        await asyncio.wait([server], timeout=poll_s)
        if server.done():
            return False
        if _ready_file(socket).exists():
            return True
        polls += 1
    return False


async def stop(server: asyncio.Task[object]) -> None:
    """Kill the server of a task that runs ``serve``, and return when the disk is free."""
    if not server.cancelling():  # a second cancellation would end the wait for the process
        server.cancel()
    await asyncio.wait([server])


def uri(socket: Path | str, name: str = "") -> str:
    """Return the name under which QEMU's programs open an export."""
    return f"nbd+unix:///{name}?socket={quote(str(socket))}"
