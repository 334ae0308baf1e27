"""Saves new blobs in packs, and the packs in index files."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterable
from typing import Final

from girginosvm.backup.restic.crypto import Buffer
from girginosvm.backup.restic.files import Documents, save_file
from girginosvm.backup.restic.index import Index
from girginosvm.backup.restic.index_files import IndexFile
from girginosvm.backup.restic.locks import SharedLock
from girginosvm.backup.restic.packs import BlobType, Pack, PackBuilder, SealedBlob, blob_id, seal_blob

# An index file is written after so much data or time, so that a second attempt sends only the rest.
INDEX_AFTER_BYTES: Final = 1 << 30
_INDEX_AFTER_S: Final = 300
_INDEX_AFTER_BLOBS: Final = 20_000  # keeps the file far below restic's 8 MiB
_MAX_PACK_BLOBS: Final = 10_000


class BlobWriter:
    """Several threads add blobs. The one that fills a pack also sends it, while the others fill the next one.

    New blobs enter ``index`` without a location, so it must not be used for reading afterwards.
    """

    def __init__(self, documents: Documents, index: Index, lock: SharedLock) -> None:
        self.sent_bytes = 0
        self._documents = documents
        self._known = index.blobs
        self._lock = lock
        self._changing = threading.Lock()
        self._builders = {blob_type: PackBuilder(blob_type) for blob_type in index.blobs}
        self._unindexed = _Unindexed()

    def add(self, blob_type: BlobType, data: Buffer) -> bytes:
        """Save a blob unless the repository has it, and return its ID."""
        blob = blob_id(data)
        with self._changing:
            if blob in self._known[blob_type]:
                return blob
            self._known[blob_type].add(blob)
        self._pack(blob_type, seal_blob(self._documents.key, blob, data))
        return blob

    def add_payload(self, chunk: bytes, payload: bytes, uncompressed_length: int) -> None:
        """Save a new chunk as another repository has stored it. The caller has compared it with its ID."""
        with self._changing:
            self._known["data"].add(chunk)
        self._pack("data", SealedBlob(chunk, self._documents.key.seal_parts(payload), uncompressed_length))

    def _pack(self, blob_type: BlobType, sealed: SealedBlob) -> None:
        with self._changing:
            builder = self._builders[blob_type]
            builder.add(sealed)
            if not builder.is_full and len(builder.blobs) < _MAX_PACK_BLOBS:
                return
            self._builders[blob_type] = PackBuilder(blob_type)
        self._send(builder)

    def add_to_index(self, packs: Iterable[Pack]) -> None:
        """List packs that exist already in the next index files."""
        for pack in packs:
            self._note(pack, 0)

    def flush(self) -> None:
        """Save the remaining packs, and their index. No other thread may add blobs meanwhile."""
        for blob_type, builder in self._builders.items():
            if builder.blobs:
                self._builders[blob_type] = PackBuilder(blob_type)
                self._send(builder)
        packs, self._unindexed = self._unindexed.packs, _Unindexed()
        if packs:
            self._save_index(packs)

    def _send(self, builder: PackBuilder) -> None:
        content = builder.finish(self._documents.key)
        self._note(Pack(save_file(self._documents.store, "data", content), builder.blobs), len(content))

    def _note(self, pack: Pack, sent_bytes: int) -> None:
        with self._changing:
            self.sent_bytes += sent_bytes
            unindexed = self._unindexed
            unindexed.add(pack, sent_bytes)
            if not unindexed.is_due:
                return
            self._unindexed = _Unindexed()
        self._save_index(unindexed.packs)

    def _save_index(self, packs: list[Pack]) -> None:
        self._lock.confirm()  # a prune deletes packs that are in no index
        self._documents.save("index", IndexFile(packs))


class _Unindexed:
    """The packs that were saved since the last index file."""

    def __init__(self) -> None:
        self.packs: list[Pack] = []
        self._bytes = self._blobs = 0
        self._deadline = time.monotonic() + _INDEX_AFTER_S

    def add(self, pack: Pack, size_bytes: int) -> None:
        self.packs.append(pack)
        self._bytes += size_bytes
        self._blobs += len(pack.blobs)

    @property
    def is_due(self) -> bool:
        is_large = self._bytes >= INDEX_AFTER_BYTES or self._blobs >= _INDEX_AFTER_BLOBS
        return is_large or time.monotonic() >= self._deadline
