"""Packs: files of encrypted blobs, followed by a header that lists them. A blob is a chunk or a tree."""

from __future__ import annotations

import hashlib
import struct
from typing import Final, Literal

import msgspec

from girginosvm.backup.restic.crypto import Buffer, Key, compress, decompress
from girginosvm.core.backup.destinations import Store

type BlobType = Literal["data", "tree"]

PACK_BYTES: Final = 16 << 20
_PLAIN_ENTRY: Final = struct.Struct("<BI32s")
_COMPRESSED_ENTRY: Final = struct.Struct("<BII32s")
_HEADER_LENGTH: Final = struct.Struct("<I")
_TREE_FLAG: Final = 1
_COMPRESSED_FLAG: Final = 2


class PackedBlob(msgspec.Struct, omit_defaults=True, gc=False):
    """A blob as an index file lists it. ``uncompressed_length`` is 0 for one that is not compressed."""

    id: str
    type: BlobType
    offset: int
    length: int
    uncompressed_length: int = 0


class Pack(msgspec.Struct, gc=False):
    id: str
    blobs: list[PackedBlob]


class SealedBlob(msgspec.Struct, frozen=True, gc=False):
    id: bytes
    parts: tuple[bytes, ...]
    uncompressed_length: int


def blob_id(data: Buffer) -> bytes:
    return hashlib.sha256(data).digest()


def seal_blob(key: Key, blob: bytes, data: Buffer) -> SealedBlob:
    compressed = compress(data)
    if len(compressed) < len(data):
        return SealedBlob(blob, key.seal_parts(compressed), len(data))
    return SealedBlob(blob, key.seal_parts(data), 0)


def open_blob(key: Key, blob: bytes, sealed: Buffer, uncompressed_length: int) -> bytes | None:
    """Return the content of a blob, or None if it is damaged.

    The tag does not cover the position, so only the hash shows that two blobs were exchanged.
    """
    data = key.unseal(sealed)
    if data is not None and uncompressed_length:
        data = decompress(data, uncompressed_length)
    return data if data is not None and blob_id(data) == blob else None


def is_payload_of(blob: bytes, payload: bytes, uncompressed_length: int) -> bool:
    """Whether authenticated data is the content of this blob, compressed if it has an ``uncompressed_length``."""
    return blob_id(decompress(payload, uncompressed_length) if uncompressed_length else payload) == blob


class PackBuilder:
    """Collects blobs of one type."""

    def __init__(self, blob_type: BlobType) -> None:
        self.blobs: list[PackedBlob] = []
        self._type: BlobType = blob_type
        self._parts: list[bytes] = []
        self._size_bytes = 0

    @property
    def is_full(self) -> bool:
        return self._size_bytes >= PACK_BYTES

    def add(self, blob: SealedBlob) -> None:
        length = sum(map(len, blob.parts))
        self.blobs.append(PackedBlob(blob.id.hex(), self._type, self._size_bytes, length, blob.uncompressed_length))
        self._parts += blob.parts
        self._size_bytes += length

    def finish(self, key: Key) -> bytes:
        """Return the pack. The builder cannot be used afterwards."""
        header = key.seal(b"".join(_header_entry(blob) for blob in self.blobs))
        content = b"".join((*self._parts, header, _HEADER_LENGTH.pack(len(header))))
        self._parts.clear()  # sending can take minutes
        return content


def read_header(store: Store, key: Key, name: str, size: int) -> Pack | None:
    """Return the blobs of a pack from its own header, or None if that is damaged."""
    end = size - _HEADER_LENGTH.size
    if end <= 0:
        return None
    length = int.from_bytes(store.load("data", name, end, _HEADER_LENGTH.size), "little")
    header = key.unseal(store.load("data", name, end - length, length)) if 0 < length <= min(end, PACK_BYTES) else None
    if header is None:
        return None
    blobs, position, offset = [], 0, 0
    while position < len(header):
        layout = _COMPRESSED_ENTRY if header[position] & _COMPRESSED_FLAG else _PLAIN_ENTRY
        flags, blob_length, *uncompressed_length, blob = layout.unpack_from(header, position)
        blob_type: BlobType = "tree" if flags & _TREE_FLAG else "data"
        blobs.append(PackedBlob(blob.hex(), blob_type, offset, blob_length, *uncompressed_length))
        position += layout.size
        offset += blob_length
    return Pack(name, blobs) if offset == end - length else None


def _header_entry(blob: PackedBlob) -> bytes:
    flags = _TREE_FLAG if blob.type == "tree" else 0
    if blob.uncompressed_length:
        lengths = blob.length, blob.uncompressed_length
        return _COMPRESSED_ENTRY.pack(flags | _COMPRESSED_FLAG, *lengths, bytes.fromhex(blob.id))
    return _PLAIN_ENTRY.pack(flags, blob.length, bytes.fromhex(blob.id))
