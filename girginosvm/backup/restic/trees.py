"""Snapshots and their trees. Ours have one tree without directories, and each file consists of chunks of one size."""

from __future__ import annotations

import binascii
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Final

import msgspec

from girginosvm.backup.restic.packs import blob_id

ID_BYTES: Final = 32
# These sizes belong to the format: a reader finds a position in a disk by them.
_SMALL_CHUNK_BYTES: Final = 1 << 20
_LARGE_CHUNK_BYTES: Final = 4 << 20
_LARGE_FILE_BYTES: Final = 256 << 30
_IDS_AT_ONCE: Final = 1 << 15


class SnapshotTotals(msgspec.Struct):
    """What restic calls the summary; ``restic snapshots`` shows the size from it."""

    total_bytes_processed: int = 0
    data_added_packed: int = 0


class SnapshotFile(msgspec.Struct, omit_defaults=True):
    """``repeated`` is our addition: a second copy of small files of the tree. restic drops it when it rewrites this."""

    time: datetime
    tree: str
    paths: tuple[str, ...] | None = None
    hostname: str = ""
    parent: str | None = None
    tags: tuple[str, ...] | None = None
    summary: SnapshotTotals | None = None
    repeated: dict[str, bytes] = msgspec.field(default={}, name="girginosvm_files")


@dataclass(frozen=True)
class ChunkList:
    """The content of a file: the IDs of its chunks, one after the other."""

    size_bytes: int
    ids: bytearray

    @staticmethod
    def of_zeros(size_bytes: int) -> ChunkList:
        chunk_bytes = _chunk_bytes(size_bytes)
        whole, rest = divmod(size_bytes, chunk_bytes)
        ids = bytearray(blob_id(bytes(chunk_bytes))) * whole
        ids += blob_id(bytes(rest)) if rest else b""
        return ChunkList(size_bytes, ids)

    @property
    def chunk_bytes(self) -> int:
        return _chunk_bytes(self.size_bytes)

    @property
    def has_fixed_chunks(self) -> bool:
        """Whether the number of chunks fits the size. That need not hold for a file that restic has written."""
        return len(self) == -(-self.size_bytes // self.chunk_bytes)

    def __len__(self) -> int:
        return len(self.ids) // ID_BYTES

    def __getitem__(self, number: int) -> bytes:
        return bytes(self.ids[number * ID_BYTES : (number + 1) * ID_BYTES])

    def __setitem__(self, number: int, chunk: bytes) -> None:
        self.ids[number * ID_BYTES : (number + 1) * ID_BYTES] = chunk

    def range_of(self, number: int) -> tuple[int, int]:
        """Return offset and length of a chunk."""
        offset = number * self.chunk_bytes
        return offset, min(self.chunk_bytes, self.size_bytes - offset)

    def zero_chunks(self) -> dict[bytes, int]:
        """Return ID and length of the chunks of zeros that the file can have: a whole one, and a shorter last one."""
        lengths = {min(self.chunk_bytes, self.size_bytes), self.size_bytes % self.chunk_bytes} - {0}
        return {blob_id(bytes(length)): length for length in lengths}


class _Node(msgspec.Struct):
    name: str
    type: str
    size: int = 0
    content: msgspec.Raw = msgspec.Raw(b"null")  # a list of millions of strings would take too much memory


class _Tree(msgspec.Struct):
    nodes: list[_Node]


def encode_tree(files: Mapping[str, ChunkList], time: datetime) -> bytearray:
    """Return the JSON of a tree. It is put together in pieces, because it has 17 MB for each TiB."""
    text = bytearray(b'{"nodes":[')
    for position, (name, chunks) in enumerate(sorted(files.items())):
        times = dict.fromkeys(("mtime", "atime", "ctime"), time)
        node = {"name": name, "type": "file", "mode": 0o600, **times, "uid": 0, "gid": 0, "size": chunks.size_bytes}
        text += b"," * bool(position) + msgspec.json.encode(node).removesuffix(b"}") + b',"content":['
        for start in range(0, len(chunks.ids), _IDS_AT_ONCE * ID_BYTES):
            ids = binascii.hexlify(chunks.ids[start : start + _IDS_AT_ONCE * ID_BYTES], b",", ID_BYTES)
            text += b"," * bool(start) + b'"' + ids.replace(b",", b'","') + b'"'
        text += b"]}"
    text += b"]}\n"
    return text


def decode_tree(text: bytes) -> dict[str, ChunkList]:
    """Return the files of a tree."""
    nodes = msgspec.json.decode(text, type=_Tree).nodes
    return {node.name: ChunkList(node.size, _decode_ids(node.content)) for node in nodes if node.type == "file"}


def _decode_ids(content: msgspec.Raw) -> bytearray:
    ids, digits = bytearray(), b""
    view = memoryview(content)  # Nuitka 4.3 crashes if this is part of a tuple assignment
    step = _IDS_AT_ONCE * ID_BYTES
    for start in range(0, len(view), step):
        digits += bytes(view[start : start + step]).translate(None, b'[]", \t\r\nnul')
        even = len(digits) & ~1
        ids += binascii.unhexlify(digits[:even])
        digits = digits[even:]
    return ids


def _chunk_bytes(size_bytes: int) -> int:
    return _LARGE_CHUNK_BYTES if size_bytes >= _LARGE_FILE_BYTES else _SMALL_CHUNK_BYTES
