"""Gives a node outside of its kernel host a block device for a volume, at the volume's own path.

    python -m tests.support.lab.lun_volume_device PATH ADDRESS

So libvirt, QEMU and qemu-img need no change. The device is a loop device on a file of FUSE, whose requests go to
``lun_volume_server.py``. A request waits as long as it waits there, even if its program is killed. This process holds
the device, and prints a line when that is ready. With the end of this process and of all users, the device vanishes.
"""

from __future__ import annotations

import ctypes
import errno
import fcntl
import os
import signal
import socket
import stat
import struct
import sys

from tests.support.lab.lun_volume_server import ANSWER, FLUSH, MAX_REQUEST_BYTES, PORT, READ, REQUEST, SIZE, WRITE

FILES = "/dev/.lab-volumes"  # for each volume, a link to the file behind its device
LOOP_SET_CAPACITY = 0x4C07
_LOOP_CONFIGURE, _LOOP_GET_FREE, _LOOP_AUTOCLEAR, _LOOP_MAJOR = 0x4C0A, 0x4C82, 4, 7
_DETACH = 2
# From linux/fuse.h.
_GETATTR, _OPEN, _READ, _WRITE, _RELEASE, _FSYNC, _INIT = 3, 14, 15, 16, 18, 20, 26
_UNANSWERED = (2, 36, 42)  # FORGET, INTERRUPT, BATCH_FORGET
_BIG_WRITES, _MAX_PAGES, _DIRECT_IO, _NO_FLUSH = 1 << 5, 1 << 22, 1, 1 << 5
_HEADER_BYTES = _IO_HEADER_BYTES = 40


class Volume:
    """Answers the requests of FUSE for one file."""

    def __init__(self, path: str, address: str) -> None:
        self._connection = socket.create_connection((address, PORT))
        self._connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._connection.sendall(f"{path}\n".encode())
        self._answers = self._connection.makefile("rb")

    def serve(self, fuse: int) -> None:
        """Return when the kernel no longer needs the file."""
        while True:
            try:
                request = os.read(fuse, MAX_REQUEST_BYTES + 4096)
            except OSError:
                return
            operation, number = struct.unpack_from("<4xIQ", request)
            if operation in _UNANSWERED:
                continue
            try:
                error, answer = 0, self._answer(operation, request[_HEADER_BYTES:])
            except OSError as failure:
                error, answer = errno.ENOSYS if failure.errno == errno.ENOSYS else errno.EIO, b""
            os.write(fuse, struct.pack("<IiQ", 16 + len(answer), -error, number) + answer)

    def _answer(self, operation: int, body: bytes) -> bytes:
        if operation == _INIT:
            flags, pages = _BIG_WRITES | _MAX_PAGES, MAX_REQUEST_BYTES // 4096
            return struct.pack("<4I2H2IH34x", 7, 31, 0, flags, 0, 0, MAX_REQUEST_BYTES, 1, pages)
        if operation == _GETATTR:
            return struct.pack("<16x2Q44x2I20x", 1, self._ask(SIZE), stat.S_IFREG | 0o600, 1)
        if operation == _OPEN:
            return struct.pack("<QI4x", 0, _DIRECT_IO | _NO_FLUSH)
        if operation == _READ:
            return self._answers.read(self._ask(READ, *struct.unpack_from("<8xQI", body)))
        if operation == _WRITE:
            written = self._ask(WRITE, *struct.unpack_from("<8xQI", body), body[_IO_HEADER_BYTES:])
            return struct.pack("<I4x", written)
        if operation == _FSYNC:
            self._ask(FLUSH)
        elif operation != _RELEASE:
            raise OSError(errno.ENOSYS, "the kernel does without it")
        return b""

    def _ask(self, kind: int, offset: int = 0, length: int = 0, data: bytes = b"") -> int:
        self._connection.sendall(REQUEST.pack(kind, offset, length) + data)
        answer = self._answers.read(ANSWER.size)
        error, value = ANSWER.unpack(answer) if answer else (errno.EIO, 0)
        if error:
            raise OSError(error, os.strerror(error))
        return int(value)


def open_file(path: str, address: str, place: str) -> int:
    """Return a file with the contents of the volume. A child serves it, so that this process can always end."""
    libc, fuse = ctypes.CDLL(None, use_errno=True), os.open("/dev/fuse", os.O_RDWR)
    os.mknod(place)
    options = f"fd={fuse},rootmode={stat.S_IFREG:o},user_id=0,group_id=0,allow_other,max_read={MAX_REQUEST_BYTES}"
    if libc.mount(b"volume", place.encode(), b"fuse", 0, options.encode()):
        raise OSError(ctypes.get_errno(), f"mount {place}")
    if not os.fork():
        os.close(sys.stdout.fileno())
        Volume(path, address).serve(fuse)
        os._exit(0)
    os.close(fuse)
    try:
        file = os.open(place, os.O_RDWR)
    finally:
        libc.umount2(place.encode(), _DETACH)
        os.unlink(place)
    os.fstat(file)  # the kernel learns the size
    return file


def attach_loop_device(file: int, place: str) -> int:
    """Return an open loop device on the file. It is opened by another path, so that this process is not a user."""
    control = os.open("/dev/loop-control", os.O_RDWR)
    while True:
        os.mknod(place, stat.S_IFBLK | 0o600, os.makedev(_LOOP_MAJOR, fcntl.ioctl(control, _LOOP_GET_FREE)))
        device = os.open(place, os.O_RDWR)
        os.unlink(place)
        try:
            fcntl.ioctl(device, _LOOP_CONFIGURE, struct.pack("<2I52xI240x", file, 512, _LOOP_AUTOCLEAR))
        except OSError as error:
            os.close(device)
            if error.errno != errno.EBUSY:  # another process has taken it
                raise
        else:
            return device


def main(path: str, address: str) -> None:
    for folder in (FILES, os.path.dirname(path)):
        os.makedirs(folder, exist_ok=True)
    place = f"{FILES}/{os.getpid()}"
    file = open_file(path, address, place)
    device = attach_loop_device(file, place)
    os.symlink(f"/proc/{os.getpid()}/fd/{file}", f"{FILES}/{os.path.basename(path)}")
    os.mknod(path, stat.S_IFBLK | 0o660, os.fstat(device).st_rdev)
    print("ready", flush=True)
    signal.pause()


if __name__ == "__main__":
    main(*sys.argv[1:])
