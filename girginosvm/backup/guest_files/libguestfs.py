"""Calls libguestfs, which reads disks in a small VM of its own, the appliance.

Names are passed as bytes to functions of the C library, so no parser or shell of the host sees them.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from ctypes import POINTER, c_char_p, c_int, c_int64, c_size_t, c_uint32, c_void_p
from pathlib import Path
from typing import Any, Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.texts.phrases import phrase

Write = Callable[[bytes], None]

_LIBRARY: Final = "libguestfs.so.0"
_MEMORY_MIB: Final = 768
_CHUNK_BYTES: Final = 256 * 1024
_NO_ENVIRONMENT_NO_EXIT_HANDLER: Final = 3
# Optional arguments are pairs of a number from guestfs.h and a value, followed by -1.
_READ_ONLY_RAW_NBD: Final = (0, 1, 1, b"raw", 5, b"nbd")
_SERVER: Final = 6
_WRITABLE_QCOW2: Final = (1, b"qcow2", -1)
_NUMERIC_OWNERS_XATTRS_SELINUX_ACLS: Final = (1, 1, 3, 1, 4, 1, 5, 1, -1)
_STATUS_FIELDS: Final = 22  # of struct guestfs_statns, each an int64_t


class GuestfsError(Exception):
    """A call has failed. ``text`` may quote the guest. ``number`` is the errno, or 0."""

    def __init__(self, text: bytes, number: int = 0) -> None:
        super().__init__(text)
        self.text = text
        self.number = number


class Status(NamedTuple):
    """The part of lstat(2) that is shown. ``mode`` is 0 if the entry cannot be read."""

    mode: int
    uid: int
    gid: int
    size_bytes: int
    modified_s: int


class _StatusList(ctypes.Structure):
    _fields_ = (("length", c_uint32), ("values", POINTER(c_int64 * _STATUS_FIELDS)))


class Guestfs:
    """One appliance. Only one thread may use it at a time. Functions are named as in guestfs(3), without the prefix."""

    def __init__(self) -> None:
        try:
            self._library = ctypes.CDLL(_LIBRARY)
        except OSError:
            detail = phrase("the program {program} is not installed", program="libguestfs")
            names = host_names()
            raise HostError("program-missing", detail, hint=names.install(names.libguestfs)) from None
        self._free = ctypes.CDLL(None).free
        self._library.guestfs_create_flags.restype = c_void_p
        self._handle = c_void_p(self._library.guestfs_create_flags(_NO_ENVIRONMENT_NO_EXIT_HANDLER))
        if not self._handle:
            raise MemoryError
        self._call("set_error_handler", None, None, None)

    def launch(self, server: Path, exports: Iterable[str], scratch: Path, *, uses_kvm: bool) -> None:
        """Start the appliance, without a network, and with these disks of the NBD server at a Unix socket.

        What it writes, such as a replayed journal, goes to ``scratch``.
        """
        self._configure(scratch, uses_kvm)
        for export in exports:
            self.call("add_drive_opts", export.encode(), *_READ_ONLY_RAW_NBD, _SERVER, [b"unix:" + bytes(server)], -1)
        self.call("launch")

    def launch_writable(self, overlays: Iterable[Path], scratch: Path, *, uses_kvm: bool) -> None:
        """Start the appliance, without a network, and let it write to these qcow2 files. It is built in ``scratch``."""
        self._configure(scratch, uses_kvm)
        self.call("set_cachedir", bytes(scratch))
        for overlay in overlays:
            self.call("add_drive_opts", bytes(overlay), *_WRITABLE_QCOW2)
        self.call("launch")

    def _configure(self, scratch: Path, uses_kvm: bool) -> None:
        self.call("set_backend", b"direct")  # libvirt does not see the private files of a worker
        if not uses_kvm:
            self.call("set_backend_setting", b"force_tcg", b"1")
        self.call("set_tmpdir", bytes(scratch))
        self.call("set_memsize", _MEMORY_MIB)
        self.call("set_autosync", 0)
        self.call("set_recovery_proc", 0)  # the worker ends all its programs

    def close(self) -> None:
        """End the appliance, and delete its files."""
        self._call("close", None)

    def call(self, name: str, *arguments: bytes | int | Sequence[bytes]) -> None:
        """Call a function that returns only whether it has succeeded."""
        if self._call(name, c_int, *arguments) == -1:
            raise self._error()

    def size(self, name: str, *arguments: bytes) -> int:
        """Call a function that returns a size."""
        if (size := self._call(name, c_int64, *arguments)) == -1:
            raise self._error()
        return int(size)

    def is_true(self, name: str, *arguments: bytes) -> bool:
        """Call a function that returns a truth value."""
        if (answer := self._call(name, c_int, *arguments)) == -1:
            raise self._error()
        return bool(answer)

    def data(self, name: str, *arguments: bytes | int | c_int64) -> bytes:
        """Call a function that returns a buffer."""
        size = c_size_t()
        if not (address := self._call(name, c_void_p, *arguments, ctypes.byref(size))):
            raise self._error()
        data = ctypes.string_at(address, size.value)
        self._free(c_void_p(address))
        return data

    def read_start(self, path: bytes, size_bytes: int) -> bytes:
        """Return the first bytes of a file, at most 2 MiB."""
        return self.data("pread", path, size_bytes, c_int64(0))

    def write_file(self, path: bytes, content: bytes) -> None:
        """Create a small file."""
        if self._call("write", c_int, path, content, c_size_t(len(content))) == -1:
            raise self._error()

    def text(self, name: str, *arguments: bytes | Sequence[bytes]) -> bytes:
        """Call a function that returns a string."""
        if not (address := self._call(name, c_void_p, *arguments)):
            raise self._error()
        return self._take(address)

    def texts(self, name: str, *arguments: bytes | Sequence[bytes]) -> list[bytes]:
        """Call a function that returns a list of strings."""
        if not (addresses := self._call(name, POINTER(c_void_p), *arguments)):
            raise self._error()
        texts: list[bytes] = []
        while address := addresses[len(texts)]:
            texts.append(self._take(address))
        self._free(addresses)
        return texts

    def mapping(self, name: str, *arguments: bytes) -> dict[bytes, bytes]:
        """Call a function that returns a hash table."""
        texts = self.texts(name, *arguments)
        return dict(zip(texts[::2], texts[1::2], strict=False))

    def statuses(self, directory: bytes, names: Sequence[bytes]) -> list[Status]:
        """Return the status of each name, without following symbolic links."""
        if not (result := self._call("lstatnslist", POINTER(_StatusList), directory, names)):
            raise self._error()
        rows = [list(result.contents.values[number]) for number in range(result.contents.length)]
        self._library.guestfs_free_statns_list(result)
        return [Status(0 if row[1] == -1 else row[2], row[4], row[5], row[7], row[12]) for row in rows]

    def read_names(self, directory: bytes, write: Write) -> None:
        """Write the names in a directory, each followed by a zero byte."""
        self._receive("ls0", directory, write)

    def read_file(self, path: bytes, write: Write) -> None:
        """Write the content of a file."""
        self._receive("download", path, write)

    def read_tar(self, directory: bytes, write: Write) -> None:
        """Write a directory as a tar file."""
        self._receive("tar_out_opts", directory, write, *_NUMERIC_OWNERS_XATTRS_SELINUX_ACLS)

    def _receive(self, name: str, path: bytes, write: Write, *options: int) -> None:
        """Call a function that writes to a file, which is a pipe. An error of ``write`` ends it, and is raised."""
        reading, writing = os.pipe()

        def pass_on() -> None:
            with open(reading, "rb") as pipe:
                while chunk := pipe.read(_CHUNK_BYTES):
                    write(chunk)

        with ThreadPoolExecutor(1) as thread:
            passing_on = thread.submit(pass_on)
            try:
                self.call(name, path, b"/dev/fd/%d" % writing, *options)
            finally:
                os.close(writing)
                passing_on.result()

    def _call(self, name: str, result_type: Any, *arguments: Any) -> Any:
        function = self._library[f"guestfs_{name}"]
        function.restype = result_type
        values = ((c_char_p * (len(value) + 1))(*value) if isinstance(value, list) else value for value in arguments)
        return function(self._handle, *values)

    def _take(self, address: int) -> bytes:
        text = ctypes.string_at(address)
        self._free(c_void_p(address))
        return text

    def _error(self) -> GuestfsError:
        return GuestfsError(self._call("last_error", c_char_p) or b"", self._call("last_errno", c_int))
