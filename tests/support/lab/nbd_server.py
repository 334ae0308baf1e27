"""Serves DRBD devices of a virtual host to a QEMU outside of it, by NBD. The name of an export is its path.

qemu-nbd would keep a device open. Here it is open only while QEMU is connected, as on a real host.
"""

from __future__ import annotations

import errno
import mmap
import os
import socketserver
import struct

PORT = 10809
_EXPORT_NAME, _UNSUPPORTED = 1, 0x80000001
_READ, _WRITE, _DISCONNECT, _WRITE_ZEROES = 0, 1, 2, 6
_HAS_FLAGS, _SENDS_ZEROES = 1, 64
# Only the first copy to a new volume writes so many zeros. DRBD would copy all these areas again after a power failure.
_NEW_VOLUME_BYTES = 4 << 20
_MAX_REQUEST_BYTES = 32 << 20


class NbdHandler(socketserver.StreamRequestHandler):
    """One connection. A write is answered when DRBD has completed it."""

    disable_nagle_algorithm = True

    def handle(self) -> None:
        device = os.open(self._negotiate(), os.O_RDWR | os.O_DIRECT | os.O_DSYNC)
        try:
            self.wfile.write(struct.pack(">QH124x", os.lseek(device, 0, os.SEEK_END), _HAS_FLAGS | _SENDS_ZEROES))
            self._serve(device, memoryview(mmap.mmap(-1, _MAX_REQUEST_BYTES)))
        finally:
            os.close(device)

    def _negotiate(self) -> str:
        self.wfile.write(b"NBDMAGICIHAVEOPT\0\1")
        self.rfile.read(4)
        while True:
            option, length = struct.unpack(">8xII", self.rfile.read(16))
            value = self.rfile.read(length)
            if option == _EXPORT_NAME:
                return f"/dev/drbd{int(value.removeprefix(b'/dev/drbd'))}"
            self.wfile.write(struct.pack(">QIII", 0x3E889045565A9, option, _UNSUPPORTED, 0))

    def _serve(self, device: int, buffer: memoryview) -> None:
        while header := self.rfile.read(28):
            kind, cookie, offset, length = struct.unpack(">6xHQQI", header)
            data, error = buffer[:length], 0
            if kind == _DISCONNECT or (kind == _WRITE and self.rfile.readinto(data) < length):
                return
            try:
                if kind == _WRITE_ZEROES and length < _NEW_VOLUME_BYTES:
                    data[:] = bytes(length)
                if kind != _WRITE_ZEROES or length < _NEW_VOLUME_BYTES:
                    (os.preadv if kind == _READ else os.pwritev)(device, [data], offset)
            except OSError:
                error = errno.EIO
            self.wfile.write(
                struct.pack(">IIQ", 0x67446698, error, cookie) + (data if kind == _READ and not error else b"")
            )
