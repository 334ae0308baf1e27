"""A client of the NBD protocol: the few functions of libnbd(3) that are needed, called through ctypes."""

from __future__ import annotations

import ctypes
import errno
import functools
import threading
from collections.abc import Iterator, Sequence
from ctypes import POINTER, c_bool, c_char_p, c_int, c_int64, c_size_t, c_uint32, c_uint64, c_void_p
from typing import Any, Final, Self

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.texts.phrases import phrase

_MAX_PAYLOAD_BYTES: Final = 32 * MIB  # QEMU's limit
_MAX_STATUS_BYTES: Final = 2 * GIB  # the length of a request has 32 bits

_ExtentFunction: Final = ctypes.CFUNCTYPE(c_int, c_void_p, c_char_p, c_uint64, POINTER(c_uint32), c_size_t, c_void_p)


class _ExtentCallback(ctypes.Structure):
    """``nbd_extent_callback``, which is passed by value."""

    _fields_ = (("callback", _ExtentFunction), ("user_data", c_void_p), ("free", c_void_p))


# The result and the arguments of each function.
_FUNCTIONS: Final[dict[str, tuple[Any, ...]]] = {
    "nbd_create": (c_void_p,),
    "nbd_close": (None, c_void_p),
    "nbd_get_error": (c_char_p,),
    "nbd_get_errno": (c_int,),
    "nbd_set_export_name": (c_int, c_void_p, c_char_p),
    "nbd_set_request_block_size": (c_int, c_void_p, c_bool),
    "nbd_set_pread_initialize": (c_int, c_void_p, c_bool),
    "nbd_add_meta_context": (c_int, c_void_p, c_char_p),
    "nbd_can_meta_context": (c_int, c_void_p, c_char_p),
    "nbd_connect_unix": (c_int, c_void_p, c_char_p),
    "nbd_connect_systemd_socket_activation": (c_int, c_void_p, POINTER(c_char_p)),
    "nbd_get_size": (c_int64, c_void_p),
    "nbd_pread": (c_int, c_void_p, c_void_p, c_size_t, c_uint64, c_uint32),
    "nbd_pwrite": (c_int, c_void_p, c_char_p, c_size_t, c_uint64, c_uint32),
    "nbd_zero": (c_int, c_void_p, c_uint64, c_uint64, c_uint32),
    "nbd_flush": (c_int, c_void_p, c_uint32),
    "nbd_block_status": (c_int, c_void_p, c_uint64, c_uint64, _ExtentCallback, c_uint32),
}


@functools.cache
def load_library() -> ctypes.CDLL:
    """Return libnbd. Raises HostError ``program-missing``."""
    try:
        library = ctypes.CDLL("libnbd.so.0")
    except OSError as error:
        raise HostError(
            "program-missing",
            phrase(
                "backups and conversions of disks need libnbd; install the package {package}",
                package=host_names().libnbd,
            ),
        ) from error
    for name, (result, *arguments) in _FUNCTIONS.items():
        function = getattr(library, name)
        function.restype, function.argtypes = result, arguments
    return library


class NbdConnection:
    """A connection that threads may share. Its methods raise OSError with libnbd's message."""

    def __init__(self) -> None:
        self._library = load_library()
        self._lock = threading.Lock()  # so that no call uses a handle that is being closed
        self._handle: int | None = self._library.nbd_create()
        # QEMU then accepts requests that are not aligned to the sectors of the host's disk.
        self._call("nbd_set_request_block_size", 0)
        self._call("nbd_set_pread_initialize", 0)  # a new buffer has zeros already

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._library.nbd_close(self._handle)
            self._handle = None

    def connect(self, socket: str, export: str, contexts: Sequence[str] = ()) -> None:
        """Connect to a server, and ask it for the metadata ``contexts``. It need not accept them."""
        self._call("nbd_set_export_name", export.encode())
        for context in contexts:
            self._call("nbd_add_meta_context", context.encode())
        self._call("nbd_connect_unix", socket.encode())

    def connect_to_program(self, *argv: str) -> None:
        """Start a server such as qemu-nbd for this connection alone. It ends with the connection."""
        arguments = (c_char_p * (len(argv) + 1))(*(argument.encode() for argument in argv), None)
        self._call("nbd_connect_systemd_socket_activation", arguments)

    def size_bytes(self) -> int:
        """Return the size of the export."""
        return self._call("nbd_get_size")

    def has_context(self, context: str) -> bool:
        """Return whether the server has accepted a metadata context."""
        return bool(self._call("nbd_can_meta_context", context.encode()))

    def read(self, offset: int, length: int) -> bytearray:
        """Return exactly these bytes."""
        data = bytearray(length)
        buffer = (ctypes.c_char * length).from_buffer(data)
        for done in range(0, length, _MAX_PAYLOAD_BYTES):
            self._call(
                "nbd_pread", ctypes.byref(buffer, done), min(length - done, _MAX_PAYLOAD_BYTES), offset + done, 0
            )
        return data

    def write(self, offset: int, data: bytes) -> None:
        """Write data, which is durable after ``flush``."""
        for done in range(0, len(data), _MAX_PAYLOAD_BYTES):
            part = data[done : done + _MAX_PAYLOAD_BYTES]
            self._call("nbd_pwrite", part, len(part), offset + done, 0)

    def write_zeros(self, offset: int, length: int) -> None:
        """Write zeros, for which the server need not use space."""
        for done in range(0, length, GIB):
            self._call("nbd_zero", min(length - done, GIB), offset + done, 0)

    def flush(self) -> None:
        """Return when all writes are durable."""
        self._call("nbd_flush", 0)

    def extents(self, context: str, offset: int, length: int) -> Iterator[tuple[int, int, int]]:
        """Yield offset, length and flags of the extents that make up a range, in order and without a gap."""
        end = offset + length
        while offset < end:
            entries, before = self._block_status(context, offset, min(end - offset, _MAX_STATUS_BYTES)), offset
            for size, flags in zip(entries[::2], entries[1::2], strict=True):
                if part := min(size, end - offset):  # the last one may reach beyond the range
                    yield offset, part, flags
                    offset += part
            if offset == before:
                raise OSError(errno.EPROTO, f"the server has not described {context} at offset {offset}")

    def _block_status(self, context: str, offset: int, length: int) -> list[int]:
        """Return lengths and flags in turn. The server may describe less than ``length``."""
        found: list[int] = []

        def collect(_data: object, name: bytes, _offset: int, entries: Any, count: int, _error: object) -> int:
            if name == context.encode():
                found.extend(entries[:count])
            return 0

        self._call("nbd_block_status", length, offset, _ExtentCallback(_ExtentFunction(collect), None, None), 0)
        return found

    def _call(self, name: str, *arguments: object) -> int:
        with self._lock:
            if self._handle is None:
                raise OSError(errno.ENOTCONN, "the connection is closed")
            result = int(getattr(self._library, name)(self._handle, *arguments))
            if result < 0:
                message = (self._library.nbd_get_error() or b"").decode(errors="replace")
                raise OSError(self._library.nbd_get_errno() or errno.EIO, message)
        return result
