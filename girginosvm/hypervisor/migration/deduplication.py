"""Leaves out of QEMU's copy of a disk what the target has got with the snapshots (docs/adr/0067-each-block-once.md).

QEMU writes the disk to the target by the NBD protocol (doc/proto.md of the NBD project). The source replaces each
cluster that a snapshot has by its place in the file, and the target reads it from its own copy of that file. So the
target's QEMU gets the very bytes that the source's has sent, or the connection ends.
"""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import struct
import threading
import zlib
from collections.abc import Callable, Iterator, Sequence
from io import BufferedReader
from typing import Final

from girginosvm.hypervisor.migration.snapshot_clusters import CLUSTER_BYTES, SnapshotClusters

# The length of the bytes that follow. If it is 0: number of a disk, offset in its file, and CRC-32 of that cluster.
_FRAME: Final = struct.Struct(">IBQI")
_CLIENT_FLAGS_BYTES: Final = 4
_MAGIC_BYTES: Final = 4
_OPTION_MAGIC: Final = b"IHAV"
_OPTION: Final = struct.Struct(">8xI")  # the length of its data
# Command, offset and length, by the magic of a request: the compact and the extended form.
_REQUESTS: Final = {b"\x25\x60\x95\x13": struct.Struct(">2xH8xQI"), b"\x21\xe4\x1c\x71": struct.Struct(">2xH8xQQ")}
_COMMAND_WRITE: Final = 1

_Filter = Callable[[BufferedReader, Sequence[int]], Iterator[bytes]]  # gets a stream, and descriptors of the disks


@contextlib.contextmanager
def deduplicated(qemu: socket.socket, disks: Sequence[str], *, is_target: bool) -> Iterator[socket.socket]:
    """Yield the socket to connect to the other node in place of ``qemu``. Both list the disks in the same order."""
    inner, outer = socket.socketpair()
    directions = ((inner, qemu, unpack), (qemu, inner, _unchanged))
    if not is_target:
        directions = ((qemu, inner, pack), (inner, qemu, _unchanged))
    threads = [threading.Thread(target=_forward, args=(*each, disks), daemon=True) for each in directions]
    with inner, outer:
        for thread in threads:
            thread.start()
        try:
            yield outer
        finally:
            _shut_down(inner, qemu)
            for thread in threads:
                thread.join()


def _forward(source: socket.socket, target: socket.socket, change: _Filter, disks: Sequence[str]) -> None:
    """Pass one direction on. Its end or an error ends both, and QEMU then fails the requests that have no reply."""
    with contextlib.suppress(OSError, EOFError), contextlib.ExitStack() as stack:
        stack.callback(_shut_down, source, target)
        files = [stack.enter_context(open(path, "rb", buffering=0)).fileno() for path in disks]
        for data in change(stack.enter_context(source.makefile("rb")), files):
            target.sendall(data)


def _shut_down(*connections: socket.socket) -> None:
    for connection in connections:
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def _unchanged(stream: BufferedReader, _files: Sequence[int] = ()) -> Iterator[bytes]:
    while data := stream.read1(CLUSTER_BYTES):
        yield data


def pack(stream: BufferedReader, files: Sequence[int]) -> Iterator[bytes]:
    """Yield the frames for what an NBD client sends. Raises OSError, or EOFError if it ends within a message."""
    disks = [SnapshotClusters(descriptor) for descriptor in files]
    for data, disk_offset in _split(stream):
        reference = None if disk_offset is None else _reference(disks, disk_offset, data)
        yield reference or _FRAME.pack(len(data), 0, 0, 0) + data


def _reference(disks: list[SnapshotClusters], disk_offset: int, data: bytes) -> bytes | None:
    """Return the frame that stands for a cluster, or None. Any disk with these bytes will do."""
    for number, disk in enumerate(disks):
        if offset := disk.find(disk_offset, data):
            return _FRAME.pack(0, number, offset, zlib.crc32(data))
    return None


def _split(stream: BufferedReader) -> Iterator[tuple[bytes, int | None]]:
    """Yield all bytes of an NBD client in pieces. Those that it writes come with their offset on the disk."""
    yield _read(stream, _CLIENT_FLAGS_BYTES), None
    while magic := stream.read(_MAGIC_BYTES):
        layout = _OPTION if magic == _OPTION_MAGIC else _REQUESTS.get(magic)
        if layout is None:  # a later version of the protocol is passed on as it is
            yield magic, None
            yield from ((data, None) for data in _unchanged(stream))
            return
        header = _read(stream, layout.size)
        yield magic + header, None
        if layout is _OPTION:
            yield from ((data, None) for data, _ in _clusters(stream, 0, *layout.unpack(header)))
            continue
        command, offset, length = layout.unpack(header)
        if command == _COMMAND_WRITE:
            yield from _clusters(stream, offset, length)


def _clusters(stream: BufferedReader, offset: int, length: int) -> Iterator[tuple[bytes, int]]:
    end = offset + length
    while offset < end:
        data = _read(stream, min(end - offset, CLUSTER_BYTES - offset % CLUSTER_BYTES))
        yield data, offset
        offset += len(data)


def unpack(stream: BufferedReader, files: Sequence[int]) -> Iterator[bytes]:
    """Yield the bytes that ``pack`` has read. Raises OSError if a cluster differs here, or EOFError."""
    while stream.peek(1):
        length, number, offset, checksum = _FRAME.unpack(_read(stream, _FRAME.size))
        if length:
            yield _read(stream, length)
            continue
        data = os.pread(files[number], CLUSTER_BYTES, offset)
        if len(data) != CLUSTER_BYTES or zlib.crc32(data) != checksum:
            raise OSError(errno.EIO, "a cluster of a snapshot differs from that of the source")
        yield data


def _read(stream: BufferedReader, length: int) -> bytes:
    data = stream.read(length)
    if len(data) < length:
        raise EOFError
    return data
