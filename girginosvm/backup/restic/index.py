"""The index, which tells in which pack each blob is."""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from girginosvm.backup.restic.crypto import OVERHEAD_BYTES
from girginosvm.backup.restic.files import Documents
from girginosvm.backup.restic.index_files import IndexFile, IndexFiles, next_bundle
from girginosvm.backup.restic.packs import BlobType, Pack, read_header
from girginosvm.backup.restic.threads import THREADS

_RECORD: Final = struct.Struct("<32sIIII")  # the ID, and a Location
_PREFIX_BYTES: Final = 2


class Location(NamedTuple):
    pack: int  # a position in Index.packs
    offset: int
    length: int
    uncompressed_length: int

    @property
    def content_length(self) -> int:
        return self.uncompressed_length or self.length - OVERHEAD_BYTES


class BlobTable:
    """The locations of blobs, in 48 bytes each. A dictionary of the blobs of 8 TiB would take half a GiB.

    The records whose IDs begin with the same two bytes stand one after the other in a bucket.
    """

    def __init__(self) -> None:
        self._buckets: defaultdict[bytes, bytearray] = defaultdict(bytearray)

    def add(self, blob: bytes, pack: int = 0, offset: int = 0, length: int = 0, uncompressed_length: int = 0) -> None:
        self._buckets[blob[:_PREFIX_BYTES]] += _RECORD.pack(blob, pack, offset, length, uncompressed_length)

    def __contains__(self, blob: bytes) -> bool:
        # That 32 bytes across two records equal a hash is as unlikely as a collision.
        return blob in self._buckets.get(blob[:_PREFIX_BYTES], b"")

    def find(self, blob: bytes) -> list[Location]:
        """Return all places of a blob. It has several after two backups at the same time, or a stopped prune."""
        bucket = self._buckets.get(blob[:_PREFIX_BYTES], b"")
        found, position = [], -_RECORD.size
        while (position := bucket.find(blob, position + _RECORD.size)) >= 0:
            found.append(Location(*_RECORD.unpack_from(bucket, position)[1:]))
        return found


@dataclass
class Index:
    """The content of the index files ``files``.

    If some are ``broken``, the packs that no other file lists were ``recovered`` from their own headers.
    """

    files: frozenset[str]
    packs: list[str] = field(default_factory=list)
    blobs: dict[BlobType, BlobTable] = field(default_factory=lambda: {"data": BlobTable(), "tree": BlobTable()})
    broken: list[str] = field(default_factory=list)
    recovered: list[Pack] = field(default_factory=list)
    has_lost_packs: bool = False  # some that the files list are missing or too short, and were left out
    due_bundle: IndexFile | None = None  # a writer saves it, so that the next reader needs fewer requests

    def add(self, pack: Pack) -> None:
        number = len(self.packs)
        self.packs.append(pack.id)
        for blob in pack.blobs:
            table = self.blobs[blob.type]
            table.add(bytes.fromhex(blob.id), number, blob.offset, blob.length, blob.uncompressed_length)


def load_index(
    documents: Documents, *, check_packs: bool, without: Collection[str] = (), uses_bundles: bool = True
) -> Index:
    """Load all index files, except for the packs ``without``.

    ``check_packs`` also leaves out packs that are missing or too short, so that a new backup does not rely on them.
    With ``uses_bundles``, a changed byte is not noticed in a file of which a bundle has an intact copy.
    """
    store = documents.store
    listed = store.list("index")
    sizes = store.list("data") if check_packs and listed else None  # after the index, which is written after its packs
    index, files = Index(frozenset(listed)), IndexFiles(documents, listed, uses_bundles=uses_bundles)
    for name, file in files.read():
        if file is None:
            index.broken.append(name)
            continue
        for pack in file.packs or ():
            if sizes is not None and sizes.get(pack.id, 0) <= _end_of_blobs(pack):
                index.has_lost_packs = True
            elif pack.id not in without:
                index.add(pack)
    index.due_bundle = next_bundle(files.loose) if uses_bundles else None
    if index.broken:
        sizes = sizes or store.list("data")
        unlisted = sorted(sizes.keys() - {*index.packs, *without})
        with ThreadPoolExecutor(THREADS) as pool:
            headers = pool.map(lambda name: read_header(store, documents.key, name, sizes[name]), unlisted)
            index.recovered = [pack for pack in headers if pack]
    for pack in index.recovered:
        index.add(pack)
    return index


def _end_of_blobs(pack: Pack) -> int:
    return max((blob.offset + blob.length for blob in pack.blobs), default=0)
