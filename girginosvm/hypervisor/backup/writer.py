"""Writes a restored disk into a volume that no VM uses. This runs in a worker."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
from collections.abc import Callable, Iterator
from functools import partial

from girginosvm.core.backup.restores import TargetDisk
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.backup.nbd import NbdConnection

Write = Callable[[int, bytes], None]  # gets offset and data


@contextlib.contextmanager
def open_for_writing(disk: TargetDisk) -> Iterator[Write]:
    """Yield a function that several threads may call. All data is durable when the block has ended without an error.

    Raises HostError ``disk-full`` or ``volume-failed``.
    """
    try:
        with (_open_raw if disk.format == "raw" else _open_with_qemu)(disk) as write:
            yield write
    except OSError as error:
        raise disk_error("volume-failed", phrase("cannot write {path}", path=disk.path), error) from error


@contextlib.contextmanager
def _open_raw(disk: TargetDisk) -> Iterator[Write]:
    descriptor = os.open(disk.path, os.O_WRONLY)
    try:
        _require_size(disk, os.lseek(descriptor, 0, os.SEEK_END))
        yield partial(_write_all, descriptor)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _write_all(descriptor: int, offset: int, data: bytes) -> None:
    done = 0
    while done < len(data):
        done += os.pwrite(descriptor, memoryview(data)[done:], offset + done)


@contextlib.contextmanager
def _open_with_qemu(disk: TargetDisk) -> Iterator[Write]:
    program = shutil.which("qemu-nbd")
    if program is None:
        raise HostError("program-missing", phrase("a restore needs qemu-nbd; install the package qemu-img"))
    os.stat(disk.path)  # libnbd would only say that the server has gone
    with NbdConnection() as connection:
        connection.connect_to_program(program, f"--format={disk.format}", "--cache=writeback", "--", disk.path)
        _require_size(disk, connection.size_bytes())
        yield connection.write
        connection.flush()


def _require_size(disk: TargetDisk, size_bytes: int) -> None:
    if size_bytes < disk.size_bytes:
        raise OSError(errno.EINVAL, f"it has {size_bytes} bytes instead of {disk.size_bytes}")
