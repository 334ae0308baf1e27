"""Repositories with many backups, and a store that counts what is asked of it."""

from __future__ import annotations

import os
import threading
from collections import Counter
from datetime import UTC, datetime
from pathlib import Path

from girginosvm.backup.restic import locks
from girginosvm.backup.restic.blob_writer import BlobWriter
from girginosvm.backup.restic.disk_writer import write_file
from girginosvm.backup.restic.index import Index
from girginosvm.backup.restic.index_files import IndexFile, next_bundle
from girginosvm.backup.restic.packs import Pack, PackedBlob
from girginosvm.backup.restic.trees import ChunkList, SnapshotFile, encode_tree
from girginosvm.core.backup.destinations import DestinationMode, DestinationSpec, RecoveryKey
from girginosvm.core.backup.vm_jobs import FoundRepository, ReadRepositories
from girginosvm.daemon.worker.jobs import vm_backups
from tests.support.repositories import DISK, MIB, PASSWORD, directory_store, open_repository

MANIFEST = "vm.json"
_CHUNKS_IN_PACK, _PACKS_IN_INDEX_FILE = 16, 64


class CountedStore:
    """``counts`` has the ``requests``, the ``bytes`` that were loaded, and the ``names`` that were listed."""

    def __init__(self, root: Path, mode: DestinationMode = "normal") -> None:
        self.path = root / "repository"
        self.counts: Counter[str] = Counter()
        self.saved_index_files: list[bytes] = []
        self._store, self._lock = directory_store(root, mode), threading.Lock()

    def load(self, *arguments) -> bytes:
        self._count(requests=1)
        data = self._store.load(*arguments)
        self._count(bytes=len(data))
        return data

    def list(self, kind) -> dict[str, int]:
        found = self._store.list(kind)
        self._count(requests=1, names=len(found))
        return found

    def save(self, kind, name, data) -> None:
        self._count(requests=1)
        self._store.save(kind, name, data)
        if kind == "index":
            self.saved_index_files.append(data)

    def delete(self, kind, name) -> None:
        self._count(requests=1)
        self._store.delete(kind, name)

    def __getattr__(self, name: str):
        return getattr(self._store, name)

    def _count(self, **counts: int) -> None:
        with self._lock:
            self.counts.update(counts)


def new_manifest() -> bytes:
    """About as large as a real one after its compression."""
    return os.urandom(600)


def add_history(store: CountedStore, count: int, *, as_0_4_0: bool = False) -> list[str]:
    """Give a new repository the files of so many small backups, without the reads that each would need."""
    documents, snapshots = open_repository(store).documents, []
    loose = store.saved_index_files
    with locks.lock_for_writing(documents, 0) as lock:
        blobs = BlobWriter(documents, Index(frozenset()), lock)
        for _ in range(count):
            if not as_0_4_0 and (bundle := next_bundle(loose)):
                loose[:] = [file for file in loose if file not in bundle.bundled]
                documents.save("index", bundle)
            now, manifest = datetime.now(UTC), new_manifest()
            files = {DISK: write_file(blobs, os.urandom(4096)), MANIFEST: write_file(blobs, manifest)}
            tree = blobs.add("tree", memoryview(encode_tree(files, now)))
            blobs.flush()
            file = SnapshotFile(now, tree.hex(), ("/",), repeated={} if as_0_4_0 else {MANIFEST: manifest})
            snapshots.append(documents.save("snapshots", file))
    return snapshots


class _UnchangedDisk:
    def __init__(self, size_bytes: int) -> None:
        self.size_bytes = size_bytes

    def data_ranges(self):
        return [(0, self.size_bytes)]

    def changed_ranges(self):
        return []


def back_up_full_disk(store: CountedStore, size_bytes: int) -> str:
    """Make a real backup of a disk below 256 GiB whose chunks an invented one has. Their packs are one sparse file."""
    repository, chunks = open_repository(store), ChunkList(size_bytes, bytearray(os.urandom(32 * size_bytes // MIB)))
    documents, packs = repository.documents, []
    (store.path / "data/00").mkdir(exist_ok=True)
    with (sparse := store.path.with_name("pack")).open("wb") as file:
        file.truncate(_CHUNKS_IN_PACK * MIB + 1)
    for first in range(0, len(chunks), _CHUNKS_IN_PACK):
        blobs = [PackedBlob(chunks[first + n].hex(), "data", n * MIB, MIB, MIB) for n in range(_CHUNKS_IN_PACK)]
        packs.append(Pack(f"{first:064x}", blobs))
        os.link(sparse, store.path / "data/00" / packs[-1].id)
    for start in range(0, len(packs), _PACKS_IN_INDEX_FILE):
        documents.save("index", IndexFile(packs[start : start + _PACKS_IN_INDEX_FILE]))
    with locks.lock_for_writing(documents, 0) as lock:
        writer, now = BlobWriter(documents, Index(frozenset()), lock), datetime.now(UTC)
        tree = writer.add("tree", memoryview(encode_tree({DISK: chunks}, now)))
        writer.flush()
    parent = documents.save("snapshots", SnapshotFile(now, tree.hex()))
    summary = repository.write_snapshot({DISK: _UnchangedDisk(size_bytes)}, {MANIFEST: new_manifest()}, parent)
    repository.forget([parent])
    return summary.snapshot_id


def back_up(store: CountedStore, parent: str | None) -> str:
    """Do what the worker does for a small backup."""
    repository = open_repository(store)
    summary = repository.write_snapshot({}, {DISK: os.urandom(4096), MANIFEST: new_manifest()}, parent)
    return vm_backups.describe_written(repository, summary).snapshot


def copy(source: CountedStore, target: CountedStore, snapshot: str) -> str:
    """Do what the worker does for a copy."""
    repository = open_repository(target)
    summary = repository.copy_snapshot(open_repository(source, create=False), snapshot)
    return vm_backups.describe_written(repository, summary).snapshot


def scan(store: CountedStore) -> FoundRepository:
    """Do what the worker does for a repository in a first scan."""
    keys, destination = (RecoveryKey("key", PASSWORD, ""),), DestinationSpec(id="", name="test", kind="local")
    job = ReadRepositories(destination=destination, keys=keys, known={"repository": ()}, manifest_name=MANIFEST)
    return vm_backups._read_repository(job, store, "repository")
