"""Serves the active volumes of a host in the lab to its node, which runs outside of it (``lun_volume_device.py``).

A connection begins with a line that has the path of a volume. The volume is open here only while a program of the
node has it open or waits for it, so that device mapper refuses and allows what it would on a real host.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import socketserver
import struct
import threading
from collections.abc import Collection

PORT = 10813
READ, WRITE, FLUSH, SIZE = range(4)
REQUEST = struct.Struct("<IQI")  # kind, offset, length
ANSWER = struct.Struct("<IQ")  # error number, size of the volume or length of the data that follows
MAX_REQUEST_BYTES = 1 << 20

_connections: set[VolumeHandler] = set()


class VolumeHandler(socketserver.StreamRequestHandler):
    """One volume. A write is answered when the array has answered it."""

    disable_nagle_algorithm = True

    def handle(self) -> None:
        self.path = self.rfile.readline().decode().strip()
        self.lock = threading.Lock()
        self._descriptor: int | None = None
        buffer = memoryview(mmap.mmap(-1, MAX_REQUEST_BYTES))
        _connections.add(self)
        try:
            while header := self.rfile.read(REQUEST.size):
                kind, offset, length = REQUEST.unpack(header)
                if kind == WRITE and self.rfile.readinto(buffer[:length]) < length:
                    return
                with self.lock:
                    answer = self._answer(kind, offset, buffer[:length])
                self.wfile.write(answer)
        finally:
            _connections.discard(self)
            with self.lock:
                self.close()

    def open(self) -> int:
        if self._descriptor is None:
            self._descriptor = os.open(self.path, os.O_RDWR | os.O_DIRECT)
        return self._descriptor

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def _answer(self, kind: int, offset: int, data: memoryview) -> bytes:
        try:
            if kind == SIZE:
                return ANSWER.pack(0, os.lseek(self.open(), 0, os.SEEK_END))
            if kind == READ:
                length = os.preadv(self.open(), [data], offset)
                return ANSWER.pack(0, length) + data[:length]
            if kind == WRITE:
                return ANSWER.pack(0, os.pwritev(self.open(), [data], offset))
            os.fdatasync(self.open())
        except OSError as error:
            return ANSWER.pack(error.errno, 0)
        return ANSWER.pack(0, 0)


def start(address: str) -> None:
    """Serve the volumes in threads of this process."""
    socketserver.ThreadingTCPServer.allow_reuse_address = socketserver.ThreadingTCPServer.daemon_threads = True
    server = socketserver.ThreadingTCPServer((address, PORT), VolumeHandler)
    threading.Thread(target=server.serve_forever, args=(None,), daemon=True).start()


def keep_open(paths: Collection[str]) -> None:
    """Have these volumes open, and of the others only those with a request that has not ended."""
    for connection in list(_connections):
        if connection.lock.acquire(blocking=False):
            with contextlib.suppress(OSError):
                connection.open() if connection.path in paths else connection.close()
            connection.lock.release()
