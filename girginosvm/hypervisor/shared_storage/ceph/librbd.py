"""The calls of librbd that the driver needs. The rules of ``librados.py`` apply."""

from __future__ import annotations

import contextlib
import ctypes
import errno
import os
from collections.abc import Callable, Iterator
from ctypes import byref, c_bool, c_char_p, c_int, c_int64, c_size_t, c_uint8, c_uint64, c_void_p
from typing import Any, Final

from girginosvm.hypervisor.shared_storage.ceph.librados import Cluster, call, call_unchecked, plain_address, split_texts

_FEATURES: Final = 1 | 4 | 8 | 16 | 32  # layering, exclusive-lock, object-map, fast-diff, deep-flatten
_EXCLUSIVE_LOCK: Final = 4
_SKIP_QUIESCE: Final = 1
_INVALID_MAP: Final = 1 | 2  # flags of the object map and of fast-diff
_OBJECT_BITS: Final = 22
_ON_EXTENT: Final = ctypes.CFUNCTYPE(c_int, c_uint64, c_size_t, c_int, c_void_p)
_ON_PROGRESS: Final = ctypes.CFUNCTYPE(c_int, c_uint64, c_uint64, c_void_p)


class _Watcher(ctypes.Structure):
    _fields_ = (("address", c_char_p), ("id", c_int64), ("cookie", c_uint64))


class _Snapshot(ctypes.Structure):
    _fields_ = (("id", c_uint64), ("size", c_uint64), ("name", c_char_p))


class _LinkedImage(ctypes.Structure):
    _fields_ = (
        ("pool_id", c_int64),
        ("pool", c_char_p),
        ("namespace", c_char_p),
        ("id", c_char_p),
        ("name", c_char_p),
        ("is_in_trash", c_bool),
    )


def _list(function: str, handle: c_void_p, element: Any, count: c_size_t | c_int) -> tuple[Any, int]:
    """Call a function that fills an array of ``count`` elements, or asks for more. Returns array and result."""
    while True:
        found = (element * count.value)()
        try:
            return found, call(function, handle, found, byref(count))
        except OSError as error:
            if error.errno != errno.ERANGE:
                raise
            count.value = max(count.value, 2 * len(found))


def names(cluster: Cluster) -> list[str]:
    """Return the names of all images, also of those whose deletion was interrupted."""
    found, length = _list("rbd_list", cluster.io, ctypes.c_char, c_size_t(1 << 17))
    return split_texts(found.raw[:length])


def create(cluster: Cluster, name: str, size_bytes: int) -> None:
    """Create an image that reads as zeros."""
    call("rbd_create2", cluster.io, name, c_uint64(size_bytes), c_uint64(_FEATURES), byref(c_int(_OBJECT_BITS)))


def clone(cluster: Cluster, parent: str, snapshot: str, name: str) -> None:
    """Create an image that is linked to a snapshot."""
    call("rbd_clone", cluster.io, parent, snapshot, cluster.io, name, c_uint64(_FEATURES), byref(c_int(_OBJECT_BITS)))


def id_object(name: str) -> str:
    """Return the object that has the ID of an image."""
    return f"rbd_id.{name}"


def header_object(cluster: Cluster, name: str) -> str | None:
    """Return the object with the lock of an image, or None if there is no such image."""
    encoded = cluster.read(id_object(name))
    return f"rbd_header.{encoded[4:].decode()}" if encoded else None  # its length comes first


@contextlib.contextmanager
def opened(cluster: Cluster, name: str, *, is_writable: bool = False) -> Iterator[Image]:
    """Open an image. Only a writable one makes this client a watcher."""
    handle = c_void_p()
    call("rbd_open" if is_writable else "rbd_open_read_only", cluster.io, name, byref(handle), None)
    try:
        yield Image(handle)
    finally:
        call_unchecked("rbd_close", handle)


class Image:
    """An open image."""

    def __init__(self, handle: c_void_p) -> None:
        self.handle = handle

    def call(self, function: str, *arguments: object) -> int:
        """Call a function whose first argument is the image."""
        return call(function, self.handle, *arguments)

    def size(self) -> int:
        """Return its size in bytes."""
        self.call("rbd_get_size", byref(size := c_uint64()))
        return size.value

    def grow(self, size_bytes: int) -> None:
        """Enlarge it, unless it is that large."""
        if self.size() < size_bytes:
            self.call("rbd_resize", c_uint64(size_bytes))

    def read(self, offset: int, length: int) -> bytes:
        """Return a part of its data."""
        self.call("rbd_read", c_uint64(offset), c_size_t(length), buffer := ctypes.create_string_buffer(length))
        return buffer.raw

    def write(self, offset: int, data: bytes) -> None:
        """Write and flush."""
        self.call("rbd_write", c_uint64(offset), c_size_t(len(data)), data)
        self.call("rbd_flush")

    def has_metadata(self, key: str) -> bool:
        """Return whether it has a value under this key."""
        try:
            self.call("rbd_metadata_get", key, ctypes.create_string_buffer(256), byref(c_size_t(256)))
        except FileNotFoundError:
            return False
        return True

    def metadata(self, key: str) -> str:
        """Return the value under a key, or an empty text."""
        length = c_size_t(4096)
        while True:
            try:
                self.call("rbd_metadata_get", key, value := ctypes.create_string_buffer(length.value), byref(length))
                return value.value.decode(errors="replace")
            except FileNotFoundError:
                return ""
            except OSError as error:
                if error.errno != errno.ERANGE:
                    raise

    def set_metadata(self, key: str, value: str) -> None:
        """Store a value. An empty one removes the key."""
        if value:
            self.call("rbd_metadata_set", key, value)
        elif self.metadata(key):
            self.call("rbd_metadata_remove", key)

    def has_exclusive_lock(self) -> bool:
        """Return whether it has the feature with which only one client writes at a time."""
        self.call("rbd_get_features", byref(features := c_uint64()))
        return bool(features.value & _EXCLUSIVE_LOCK)

    def is_linked(self) -> bool:
        """Return whether it reads from a parent."""
        return self.linked_bytes() > 0

    def linked_bytes(self) -> int:
        """Return up to where it reads from a parent."""
        self.call("rbd_get_overlap", byref(overlap := c_uint64()))
        return overlap.value

    def changes_since(self, snapshot: str, offset: int, length: int) -> list[tuple[int, int]]:
        """Return the ranges of a part that were written or discarded since a snapshot. This asks about each object."""
        changed: list[tuple[int, int]] = []

        def add(start: int, count: int, _exists: int, _: object) -> int:
            changed.append((start, count))
            return 0

        part = (c_uint64(offset), c_uint64(length))
        self.call("rbd_diff_iterate2", snapshot, *part, c_uint8(1), c_uint8(0), _ON_EXTENT(add), None)
        return changed

    def create_snapshot_at_once(self, snapshot: str) -> None:
        """Create a snapshot without asking all watchers to prepare for it, which a killed one would not answer."""
        self.call("rbd_snap_create2", snapshot, ctypes.c_uint32(_SKIP_QUIESCE), _ON_PROGRESS(lambda *_: 0), None)

    def allocated_bytes(self) -> int:
        """Return the size of its own objects, which the object map tells without a question to each of them.

        With a damaged map that would take minutes, so the whole image counts."""
        self.call("rbd_get_flags", byref(flags := c_uint64()))
        if flags.value & _INVALID_MAP:
            return self.size()
        lengths: list[int] = []

        def add(_offset: int, length: int, exists: int, _: object) -> int:
            lengths.append(length if exists else 0)
            return 0

        whole = (c_uint64(0), c_uint64(self.size()))
        self.call("rbd_diff_iterate2", None, *whole, c_uint8(0), c_uint8(1), _ON_EXTENT(add), None)
        return sum(lengths)

    def snapshots(self) -> list[str]:
        """Return the names of its snapshots, without deleted ones that Ceph keeps for their clones."""
        return list(self.snapshot_numbers())

    def snapshot_numbers(self) -> dict[str, int]:
        """Return the number of each of those snapshots, which its pool gives to no other."""
        found, count = _list("rbd_snap_list", self.handle, _Snapshot, c_int(64))
        listed = [(each.id, os.fsdecode(each.name)) for each in found[:count]]
        call_unchecked("rbd_snap_list_end", found)
        return {name: each for each, name in listed if not self._number("rbd_snap_get_namespace_type", c_uint64(each))}

    def is_protected(self, snapshot: str) -> bool:
        """Return whether an administrator has protected a snapshot from deletion."""
        return bool(self._number("rbd_snap_is_protected", snapshot))

    def watchers(self) -> list[str]:
        """Return the addresses of the clients that have it open."""
        functions = ("rbd_watchers_list", "rbd_watchers_list_cleanup")
        return self._texts(*functions, _Watcher, lambda each: plain_address(each.address.decode()))

    def children(self) -> list[str]:
        """Return the clones of all its snapshots, as POOL/IMAGE or POOL/NAMESPACE/IMAGE."""

        def name(child: Any) -> str:
            return b"/".join(filter(None, (child.pool, child.namespace, child.name))).decode(errors="replace")

        return self._texts("rbd_list_children3", "rbd_linked_image_spec_list_cleanup", _LinkedImage, name)

    def _number(self, function: str, argument: object) -> int:
        self.call(function, argument, byref(result := c_int()))
        return result.value

    def _texts(self, function: str, free: str, element: Any, text_of: Callable[[Any], str]) -> list[str]:
        found, _ = _list(function, self.handle, element, count := c_size_t(32))
        texts = [text_of(each) for each in found[: count.value]]
        call_unchecked(free, found, count)
        return texts
