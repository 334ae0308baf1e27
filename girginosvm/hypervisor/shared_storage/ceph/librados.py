"""The calls of librados that the driver needs. AlmaLinux has the library, but no binding for Python.

All of them block, and raise OSError with Ceph's error number. Only the process of a pool loads the library.
"""

from __future__ import annotations

import contextlib
import copy
import ctypes
import functools
import json
import os
import re
from collections.abc import Iterator, Mapping
from ctypes import byref, c_char_p, c_int, c_size_t, c_uint64, c_void_p
from typing import Any, Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.texts.phrases import phrase

_LIBRARIES: Final = {"rados": "librados.so.2", "rbd": "librbd.so.1"}
_BUFFER_BYTES: Final = 4096


@functools.cache
def library(prefix: str) -> ctypes.CDLL:
    """Return the library whose functions begin with ``prefix``. Raises HostError ``pool-unsuitable``."""
    try:
        return ctypes.CDLL(_LIBRARIES[prefix])
    except OSError as error:
        names = host_names()
        detail = phrase(
            "this node lacks a library of Ceph ({reason}); run: {command}",
            reason=str(error),
            command=names.install(names.ceph_client),
        )
        raise HostError("pool-unsuitable", detail) from error


def call_unchecked(function: str, *arguments: object) -> int:
    """Call a function of librados or librbd, and return its result. Texts are passed as strings of C."""
    encoded = (os.fsencode(each) if isinstance(each, str) else each for each in arguments)
    return int(getattr(library(function.partition("_")[0]), function)(*encoded))


def call(function: str, *arguments: object) -> int:
    """Like ``call_unchecked``, but raise a negative result."""
    result = call_unchecked(function, *arguments)
    if result < 0:
        raise OSError(-result, f"{function}: {os.strerror(-result)}")
    return result


def plain_address(address: str) -> str:
    """Return the address of a client without the name of its protocol, which only some answers have."""
    return re.sub(r"^(v1|v2|any):", "", address)


def split_texts(data: bytes) -> list[str]:
    """Return the strings of C that follow each other in a buffer."""
    return [os.fsdecode(text) for text in data.split(b"\0")[:-1]]


class Locker(NamedTuple):
    """The owner of a lock."""

    client: str
    cookie: str
    address: str


class Cluster:
    """One client of Ceph, which many threads can use. It reads no configuration file."""

    def __init__(self, user: str, options: Mapping[str, str]) -> None:
        self._handle, self.io = c_void_p(), c_void_p()
        call("rados_create", byref(self._handle), user)
        try:
            for name, value in {"log_to_stderr": "false", "err_to_stderr": "false", **options}.items():
                call("rados_conf_set", self._handle, name, value)
            call("rados_connect", self._handle)
            call("rados_getaddrs", self._handle, byref(address := c_char_p()))
            fsid = ctypes.create_string_buffer(_BUFFER_BYTES)
            call("rados_cluster_fsid", self._handle, fsid, c_size_t(_BUFFER_BYTES))
        except OSError:
            self.close()
            raise
        self.address = plain_address((address.value or b"").decode())
        self.fsid = fsid.value.decode()
        self.pool = ""

    def open_pool(self, pool: str) -> None:
        """Choose the pool of all further calls. When it is full, writes fail and do not wait, and deletions work."""
        call("rados_ioctx_create", self._handle, pool, byref(self.io))
        call_unchecked("rados_set_pool_full_try", self.io)
        self.pool = pool

    @contextlib.contextmanager
    def in_pool(self, pool: str) -> Iterator[Cluster]:
        """Yield this client with another pool open. Do not close what is yielded."""
        other = copy.copy(self)
        other.io = c_void_p()
        other.open_pool(pool)
        try:
            yield other
        finally:
            call_unchecked("rados_ioctx_destroy", other.io)

    def option(self, name: str) -> str:
        """Return the present value of an option, which the monitors may have set."""
        value = ctypes.create_string_buffer(_BUFFER_BYTES)
        call("rados_conf_get", self._handle, name, value, c_size_t(_BUFFER_BYTES))
        return value.value.decode(errors="replace")

    def close(self) -> None:
        """End the connection. No call may be in progress."""
        if self.io:
            call_unchecked("rados_ioctx_destroy", self.io)
        call_unchecked("rados_shutdown", self._handle)

    def command(self, prefix: str, **arguments: object) -> Any:
        """Send a command to the monitors, and return the first JSON value of their answer, if it has one."""
        request = (c_char_p * 1)(json.dumps({"prefix": prefix, "format": "json", **arguments}).encode())
        answers = [(c_void_p(), c_size_t()), (c_void_p(), c_size_t())]
        outputs = (byref(part) for answer in answers for part in answer)
        result = call_unchecked("rados_mon_command", self._handle, request, c_size_t(1), None, c_size_t(0), *outputs)
        output, status = (ctypes.string_at(at, n.value).decode(errors="replace") if at else "" for at, n in answers)
        for buffer, _ in answers:
            call_unchecked("rados_buffer_free", buffer)
        if result < 0:
            raise OSError(-result, f"{prefix}: {status or os.strerror(-result)}")
        return json.JSONDecoder().raw_decode(output.strip())[0] if output.strip() else None

    def wait_for_newest_map(self) -> None:
        """Get the newest OSD map. An OSD serves later requests of this client only when it has that map too."""
        call("rados_wait_for_latest_osdmap", self._handle)

    def read(self, name: str) -> bytes | None:
        """Return the beginning of an object, or None if it does not exist."""
        buffer = ctypes.create_string_buffer(_BUFFER_BYTES)
        try:
            length = call("rados_read", self.io, name, buffer, c_size_t(_BUFFER_BYTES), c_uint64(0))
        except FileNotFoundError:
            return None
        return buffer.raw[:length]

    def remove(self, name: str) -> None:
        """Delete an object, if it exists."""
        with contextlib.suppress(FileNotFoundError):
            call("rados_remove", self.io, name)

    def attributes(self, name: str) -> dict[str, str]:
        """Return the extended attributes of an object; none if it does not exist."""
        entries, key, value, length = c_void_p(), c_char_p(), c_void_p(), c_size_t()
        found: dict[str, str] = {}
        try:
            call("rados_getxattrs", self.io, name, byref(entries))
        except FileNotFoundError:
            return found
        try:
            while True:
                call("rados_getxattrs_next", entries, byref(key), byref(value), byref(length))
                if key.value is None:
                    return found
                data = ctypes.string_at(value, length.value) if value else b""
                found[key.value.decode(errors="replace")] = data.decode(errors="replace")
        finally:
            call_unchecked("rados_getxattrs_end", entries)

    def lockers(self, name: str, lock: str) -> list[Locker]:
        """Return the owners of a lock on an object."""
        answers = [(ctypes.create_string_buffer(_BUFFER_BYTES), c_size_t(_BUFFER_BYTES)) for _ in range(4)]
        outputs = (part for buffer, length in answers for part in (buffer, byref(length)))
        call("rados_list_lockers", self.io, name, lock, byref(c_int()), *outputs)
        _, clients, cookies, addresses = (split_texts(buffer.raw[: length.value]) for buffer, length in answers)
        return [Locker(*each) for each in zip(clients, cookies, map(plain_address, addresses), strict=True)]
