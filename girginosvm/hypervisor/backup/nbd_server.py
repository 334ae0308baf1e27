"""A read-only server of the NBD protocol (doc/proto.md of the NBD project), with simple replies. This runs in a worker.

Every QEMU may connect to its socket, so it does not list its exports: a client has to know the name.
"""

from __future__ import annotations

import contextlib
import errno
import hmac
import queue
import socket
import struct
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final, NoReturn, Protocol

from girginosvm.core.errors import disk_error
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor import file_ownership, selinux

_GREETING: Final = b"NBDMAGICIHAVEOPT\0\1"  # "fixed newstyle"
_OPTION: Final = struct.Struct(">8sII")  # magic, option, length
_OPTION_REPLY: Final = struct.Struct(">QIII")  # magic, option, type, length
_OPTION_REPLY_MAGIC: Final = 0x3E889045565A9
_OPTION_EXPORT_NAME, _OPTION_ABORT, _OPTION_GO = 1, 2, 7
_REPLY_ACK, _REPLY_INFO, _REPLY_UNSUPPORTED, _REPLY_UNKNOWN = 1, 3, 2**31 + 1, 2**31 + 6
_EXPORT_INFO: Final = struct.Struct(">HQH")  # 0, size, flags
_READ_ONLY_FLAGS: Final = 0b11
_REQUEST: Final = struct.Struct(">IHHQQI")  # magic, flags, command, cookie, offset, length
_REQUEST_MAGIC: Final = 0x25609513
_COMMAND_READ: Final = 0
_REPLY: Final = struct.Struct(">IIQ")  # magic, error, cookie
_REPLY_MAGIC: Final = 0x67446698

_MAX_OPTION_BYTES: Final = 8192
_MAX_READ_BYTES: Final = 32 * MIB
_MAX_REQUESTS: Final = 16  # as many as QEMU sends at a time
_HANDSHAKE_TIMEOUT_S: Final = 30


class Readable(Protocol):
    """A disk that threads may read."""

    size_bytes: int

    def read(self, offset: int, length: int) -> bytes:
        """Return exactly these bytes."""
        ...


class UnreadableRange(Exception):
    """A disk raises this for a read that is to get an I/O error, while the connection stays."""


class NbdServer:
    """Serves disks by the names of their exports. Any other failure of a read closes its connection."""

    def __init__(self, exports: Mapping[str, Readable]) -> None:
        self._exports = exports
        self._failures: queue.SimpleQueue[Exception] = queue.SimpleQueue()

    @contextlib.contextmanager
    def listen(self, path: Path) -> Iterator[None]:
        """Accept connections during the block. Those that are open then last until the process ends."""
        with selinux.create_socket_for_qemu() as listener:
            try:
                path.parent.mkdir(parents=True, exist_ok=True)
                path.parent.chmod(0o711)
                path.unlink(missing_ok=True)
                listener.bind(str(path))
                file_ownership.set_qemu_group(path, 0o660)
                listener.listen()
            except OSError as error:
                raise disk_error("directory-refused", str(path), error) from error
            threading.Thread(target=self._accept, args=(listener,), daemon=True).start()
            try:
                yield
            finally:
                listener.shutdown(socket.SHUT_RDWR)
                path.unlink(missing_ok=True)

    def raise_first_failure(self) -> NoReturn:
        """Wait until a read fails, and raise its error."""
        while True:
            with contextlib.suppress(queue.Empty):
                raise self._failures.get(timeout=1)

    def _accept(self, listener: socket.socket) -> None:
        try:
            while True:
                threading.Thread(target=self._serve, args=(listener.accept()[0],), daemon=True).start()
        except (OSError, RuntimeError) as error:
            self._failures.put(error)

    def _serve(self, client: socket.socket) -> None:
        with client, contextlib.suppress(OSError):
            client.settimeout(_HANDSHAKE_TIMEOUT_S)
            if disk := self._negotiate(client):
                client.settimeout(None)
                self._transmit(client, disk)

    def _negotiate(self, client: socket.socket) -> Readable | None:
        def reply(kind: int, data: bytes = b"") -> None:
            client.sendall(_OPTION_REPLY.pack(_OPTION_REPLY_MAGIC, option, kind, len(data)) + data)

        client.sendall(_GREETING)
        _receive(client, 4)  # the client's flags
        while True:
            magic, option, length = _OPTION.unpack(_receive(client, _OPTION.size))
            if magic != b"IHAVEOPT" or length > _MAX_OPTION_BYTES or option in (_OPTION_EXPORT_NAME, _OPTION_ABORT):
                return None
            data = _receive(client, length)
            if option != _OPTION_GO:
                reply(_REPLY_UNSUPPORTED)
            elif disk := self._find(data[4 : 4 + int.from_bytes(data[:4])]):
                reply(_REPLY_INFO, _EXPORT_INFO.pack(0, disk.size_bytes, _READ_ONLY_FLAGS))
                reply(_REPLY_ACK)
                return disk
            else:
                reply(_REPLY_UNKNOWN)

    def _find(self, wanted: bytes) -> Readable | None:
        return next((disk for name, disk in self._exports.items() if hmac.compare_digest(name.encode(), wanted)), None)

    def _transmit(self, client: socket.socket, disk: Readable) -> None:
        """Answer reads side by side, so that one of the guest does not wait for those of the copy."""
        sending, places = threading.Lock(), threading.Semaphore(_MAX_REQUESTS)

        def answer(cookie: int, offset: int, length: int) -> None:
            try:
                code, data = _read(disk, offset, length)
                with sending, contextlib.suppress(OSError):  # the client has gone
                    client.sendall(_REPLY.pack(_REPLY_MAGIC, code, cookie) + data)
            except Exception as error:
                self._failures.put(error)
                client.shutdown(socket.SHUT_RDWR)
            finally:
                places.release()

        with ThreadPoolExecutor(_MAX_REQUESTS) as threads:
            while places.acquire():
                magic, _, command, cookie, offset, length = _REQUEST.unpack(_receive(client, _REQUEST.size))
                if (magic, command) != (_REQUEST_MAGIC, _COMMAND_READ):  # only the request to disconnect is legal
                    return
                threads.submit(answer, cookie, offset, length)


def _read(disk: Readable, offset: int, length: int) -> tuple[int, bytes]:
    """Return the error number and the data of a reply."""
    if not (0 < length <= _MAX_READ_BYTES and offset + length <= disk.size_bytes):
        return errno.EINVAL, b""
    try:
        return 0, disk.read(offset, length)
    except UnreadableRange:
        return errno.EIO, b""


def _receive(client: socket.socket, length: int) -> bytes:
    data = b""
    while len(data) < length:
        if not (part := client.recv(length - len(data))):
            raise ConnectionResetError
        data += part
    return data
