"""Writes a restored disk into a volume that no VM uses. This runs in a worker."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Callable, Iterable, Iterator

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.backup.restores import TargetDisk
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.host.platform import host_names
from girginosvm.core.storage.sources import is_rbd
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.backup.direct_writer import DirectWriter
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.storage import qemu_nbd

Write = Callable[[int, bytes], None]  # gets offset and data


@contextlib.contextmanager
def open_for_writing(disk: TargetDisk) -> Iterator[Write]:
    """Yield a function that several threads may call. All data is durable when the block has ended without an error.

    Raises HostError ``disk-full`` or ``volume-failed``.
    """
    try:
        with (_open_raw if disk.format == "raw" and not is_rbd(disk.path) else _open_with_qemu)(disk) as write:
            yield write
    except OSError as error:
        raise disk_error("volume-failed", phrase("cannot write {path}", path=disk.path), error) from error


def mark_zeros(disk: TargetDisk, ranges: Iterable[ByteRange]) -> None:
    """Let a qcow2 file have these zeros itself, without using space. A raw volume has all its zeros anyway."""
    if disk.format == "raw":
        return
    try:
        with _connect_to_qemu(disk) as connection:
            for offset, length in ranges:
                connection.write_zeros(offset, length)
    except OSError as error:
        raise disk_error("volume-failed", phrase("cannot write {path}", path=disk.path), error) from error


@contextlib.contextmanager
def _open_raw(disk: TargetDisk) -> Iterator[Write]:
    descriptor = os.open(disk.path, os.O_WRONLY)
    try:
        _require_size(disk, os.lseek(descriptor, 0, os.SEEK_END))
        writer = DirectWriter(descriptor)
        yield writer.write
        writer.finish()
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def _open_with_qemu(disk: TargetDisk) -> Iterator[Write]:
    with _connect_to_qemu(disk) as connection:
        yield connection.write


@contextlib.contextmanager
def _connect_to_qemu(disk: TargetDisk) -> Iterator[NbdConnection]:
    if not qemu_nbd.is_installed():
        raise HostError(
            "program-missing",
            phrase("a restore needs qemu-nbd; install the package {package}", package=host_names().qemu_img),
        )
    with NbdConnection() as connection:
        qemu_nbd.connect_for_writing(connection, disk.path, disk.format)
        _require_size(disk, connection.size_bytes())
        yield connection
        connection.flush()


def _require_size(disk: TargetDisk, size_bytes: int) -> None:
    if size_bytes < disk.size_bytes:
        raise OSError(errno.EINVAL, f"it has {size_bytes} bytes instead of {disk.size_bytes}")
