"""A restic repository with the backups of one VM."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from typing import Final

import msgspec

from girginosvm.backup.restic import copying, errors, locks
from girginosvm.backup.restic.blob_writer import BlobWriter
from girginosvm.backup.restic.disk_writer import DiskWriter, has_all, write_file
from girginosvm.backup.restic.files import Documents, is_broken
from girginosvm.backup.restic.index import Index, load_index
from girginosvm.backup.restic.keys import open_repository, prepare_repository
from girginosvm.backup.restic.reader import BlobReader, StoredDisk
from girginosvm.backup.restic.threads import OnProgress, Progress, for_each, reuse_freed_memory
from girginosvm.backup.restic.trees import ChunkList, SnapshotFile, SnapshotTotals, encode_tree
from girginosvm.core.backup.destinations import FileKind, FileMissing, Store
from girginosvm.core.backup.disks import DiskSource
from girginosvm.core.errors import HostError, Problem

_HOSTNAME: Final = "girginosvm"  # the same on all nodes, because restic groups snapshots by it
_REPEATED_FILES: Final = ("vm.json",)  # also in the file of the snapshot, so that a scan needs neither index nor tree


class Snapshot(msgspec.Struct, frozen=True):
    id: str
    time_ms: int
    tags: tuple[str, ...]
    size_bytes: int
    sent_bytes: int
    tree: str = ""


class Summary(msgspec.Struct, frozen=True):
    """What a backup has done. ``is_incremental`` means that only the changes of each disk were read.

    ``has_met_loss``: the repository lacked the parent, or data that it should have had.
    """

    snapshot_id: str
    read_bytes: int
    sent_bytes: int
    size_bytes: int
    is_incremental: bool
    has_met_loss: bool = False


class Repository:
    """Methods that use packs hold a shared lock, and wait up to ``lock_wait_s`` for a prune or repair to end."""

    def __init__(self, documents: Documents, lock_wait_s: float) -> None:
        self.documents = documents
        self._lock_wait_s = lock_wait_s
        self._index: Index | None = None

    @staticmethod
    def open(store: Store, password: str, *, create: bool = False, lock_wait_s: float = locks.WAIT_S) -> Repository:
        """Raises ``repository-key-wrong``, or ``backup-damaged`` if there is no repository and none is created."""
        reuse_freed_memory()
        key = (prepare_repository if create else open_repository)(store, password)
        return Repository(Documents(store, key), lock_wait_s)

    def write_snapshot(
        self,
        disks: Mapping[str, DiskSource],
        files: Mapping[str, bytes],
        parent: str | None = None,
        tags: Iterable[str] = (),
        on_progress: OnProgress | None = None,
    ) -> Summary:
        """Save a complete backup. The ``changed_ranges`` of the disks must cover all changes since ``parent``.

        A parent that is gone or damaged is not an error: everything is read then. Progress counts the bytes to read.
        """
        time = datetime.now(UTC)
        with locks.lock_for_writing(self.documents, self._lock_wait_s) as lock:
            index = load_index(self.documents, check_packs=True)
            writers, is_parent_lost = self._plan_disks(index, disks, parent)
            blobs = self._begin_writing(index, lock)
            read_bytes = sum(writer.bytes_to_read for writer in writers.values())
            progress = Progress(read_bytes, on_progress)
            for writer in writers.values():
                writer.write(blobs, progress)
            content = {name: writer.chunks for name, writer in writers.items()}
            content |= {name: write_file(blobs, data) for name, data in files.items()}
            tree = blobs.add("tree", memoryview(encode_tree(content, time)))
            blobs.flush()
            size_bytes = sum(chunks.size_bytes for chunks in content.values())
            totals = SnapshotTotals(size_bytes, blobs.sent_bytes)
            repeated = {name: files[name] for name in _REPEATED_FILES if name in files}
            snapshot = SnapshotFile(time, tree.hex(), ("/",), _HOSTNAME, parent, tuple(tags) or None, totals, repeated)
            snapshot_id = self._commit(snapshot, lock)
        is_incremental = bool(writers) and all(writer.is_incremental for writer in writers.values())
        return Summary(
            snapshot_id,
            read_bytes,
            blobs.sent_bytes,
            size_bytes,
            is_incremental,
            is_parent_lost or index.has_lost_packs,
        )

    def copy_snapshot(
        self, source: Repository, snapshot: str, on_progress: OnProgress | None = None, earlier: str | None = None
    ) -> Summary:
        """Save a snapshot of another repository. If this one has it already, only the chunks that it lacks are sent.

        ``earlier`` is a copy that may still be here. Its tree would show that, but a repair removes a damaged one.
        """
        with source._reading() as reader, locks.lock_for_writing(self.documents, self._lock_wait_s) as lock:
            if lock.appears_in(source.documents):  # deleting such a copy would delete the original
                raise errors.same_place()
            file = source.documents.require("snapshots", snapshot, SnapshotFile)
            index = load_index(self.documents, check_packs=True)
            blobs = self._begin_writing(index, lock)
            if not lock.others():  # another writer lists its packs itself
                for pack in copying.unindexed_packs(self.documents, index):
                    index.add(pack)
                    blobs.add_to_index([pack])
            tree = bytes.fromhex(file.tree)
            # Each snapshot has a tree of its own. Without that tree, only a loss can have left an earlier copy here.
            has_losses = index.has_lost_packs or bool(index.broken) or not index.packs
            may_have_it = has_losses or tree in index.blobs["tree"]
            read_bytes = copying.copy_tree(reader, tree, index.blobs["data"], blobs, on_progress)
            same = [each.id for each in self._load_snapshots([earlier] if earlier else []) if each.tree == file.tree]
            if may_have_it and not same:
                same = [each.id for each in self.snapshots() if each.tree == file.tree]
            lock.confirm()
            snapshot_id = same[0] if same else self._commit(msgspec.structs.replace(file, parent=None), lock)
        size_bytes = (file.summary or SnapshotTotals()).total_bytes_processed
        return Summary(snapshot_id, read_bytes, blobs.sent_bytes, size_bytes, False, index.has_lost_packs)

    def snapshots(self) -> list[Snapshot]:
        """Return the snapshots, the oldest first. One whose own file is damaged is left out."""
        return self._load_snapshots(self.documents.store.list("snapshots"))

    def _load_snapshots(self, names: Iterable[str]) -> list[Snapshot]:
        found = []

        def load(name: str) -> None:
            with suppress(FileMissing):
                if file := self.documents.load("snapshots", name, SnapshotFile):
                    totals, time_ms = file.summary or SnapshotTotals(), int(file.time.timestamp() * 1000)
                    sizes = totals.total_bytes_processed, totals.data_added_packed
                    found.append(Snapshot(name, time_ms, file.tags or (), *sizes, file.tree))

        for_each(names, load)
        return sorted(found, key=lambda snapshot: (snapshot.time_ms, snapshot.id))

    def list_files(self, snapshot: str) -> dict[str, int]:
        """Return name and size of each disk and file of a snapshot."""
        with self._reading() as reader:
            return {name: chunks.size_bytes for name, chunks in reader.read_tree(snapshot).items()}

    def read_file(self, snapshot: str, name: str) -> bytes:
        with self.open_disk(snapshot, name) as file:
            return file.read(0, file.size_bytes)

    def read_from_each(self, snapshots: Iterable[str], name: str, max_bytes: int) -> dict[str, bytes | HostError]:
        """Return the beginning of a small file of each snapshot, or why it is damaged or locked.

        That the other files of a snapshot can be read does not follow. One that was deleted meanwhile is left out.
        """
        found: dict[str, bytes | HostError] = {}
        in_trees: list[str] = []
        has_index = bool(self.documents.store.list("index"))

        def load(snapshot: str) -> None:
            with suppress(FileMissing):
                file = self.documents.load("snapshots", snapshot, SnapshotFile)
                if file is None:
                    found[snapshot] = errors.file_changed("snapshots", snapshot)
                elif has_index and name in file.repeated:
                    found[snapshot] = file.repeated[name][:max_bytes]
                else:
                    in_trees.append(snapshot)

        for_each(snapshots, load)
        if in_trees:
            try:
                with self._reading() as reader:
                    found |= {snapshot: _beginning(reader, snapshot, name, max_bytes) for snapshot in in_trees}
            except HostError as error:
                if error.code != errors.LOCKED:
                    raise
                found |= dict.fromkeys(in_trees, error)
        return dict(sorted(found.items()))

    @contextmanager
    def open_disk(self, snapshot: str, name: str) -> Iterator[StoredDisk]:
        """Open a disk for reading at any position. The repository is not pruned meanwhile."""
        with self._reading() as reader:
            yield StoredDisk(reader, name, reader.read_tree(snapshot).get(name))

    def forget(self, snapshots: Iterable[str]) -> None:
        """Delete snapshots; the next prune frees their data. That needs no lock, and works at a full destination."""
        for snapshot in snapshots:
            self.documents.store.delete("snapshots", snapshot)

    def find_incomplete(self, snapshots: Iterable[str], broken_packs: Collection[str] = ()) -> list[str]:
        """Return the snapshots that are gone, or need a blob that no intact pack has. No chunk is read."""
        with locks.lock_for_reading(self.documents, self._lock_wait_s):
            reader = BlobReader(self.documents, load_index(self.documents, check_packs=True, without=broken_packs))

            def is_complete(snapshot: str) -> bool:
                tree = _intact_tree(reader, snapshot)
                return tree is not None and all(has_all(reader.index.blobs["data"], file) for file in tree.values())

            return [snapshot for snapshot in snapshots if not is_complete(snapshot)]

    def remove_broken_files(self) -> None:
        """Delete index files and snapshots that were cut off or changed. restic refuses to work beside them."""
        with locks.lock_for_writing(self.documents, self._lock_wait_s) as lock:
            self._begin_writing(load_index(self.documents, check_packs=False, uses_bundles=False), lock)
            store, broken = self.documents.store, []

            def examine(name: str) -> None:
                if is_broken(store, "snapshots", name):
                    broken.append(name)

            for_each(store.list("snapshots"), examine)
            self._delete_broken("snapshots", broken, lock)

    @contextmanager
    def _reading(self) -> Iterator[BlobReader]:
        with locks.lock_for_reading(self.documents, self._lock_wait_s):
            if self._index is None or self._index.files != self.documents.store.list("index").keys():
                self._index = None  # frees the memory first
                self._index = load_index(self.documents, check_packs=False)
            yield BlobReader(self.documents, self._index)

    def _plan_disks(
        self, index: Index, disks: Mapping[str, DiskSource], parent: str | None
    ) -> tuple[dict[str, DiskWriter], bool]:
        """Also return whether the parent is gone or lacks chunks."""
        stored = index.blobs["data"]
        previous = (_intact_tree(BlobReader(self.documents, index), parent) if parent else None) or {}
        writers = {name: DiskWriter(source, previous.get(name), stored) for name, source in disks.items()}
        unchecked = (file for name, file in previous.items() if name not in writers or not writers[name].is_incremental)
        return writers, bool(parent) and not (previous and all(has_all(stored, file) for file in unchecked))

    def _begin_writing(self, index: Index, lock: locks.SharedLock) -> BlobWriter:
        """Replace the broken index files, add a bundle if one is due, and return the writer of new blobs."""
        blobs = BlobWriter(self.documents, index, lock)
        blobs.add_to_index(index.recovered)
        blobs.flush()
        self._delete_broken("index", index.broken, lock)
        if index.due_bundle is not None:
            self.documents.save("index", index.due_bundle)
        return blobs

    def _delete_broken(self, kind: FileKind, names: list[str], lock: locks.SharedLock) -> None:
        store = self.documents.store
        if names and store.mode == "normal" and not lock.others():  # another writer may be uploading the file
            for name in names:
                if is_broken(store, kind, name):  # that writer may have completed it, and ended
                    store.delete(kind, name)

    def _commit(self, snapshot: SnapshotFile, lock: locks.SharedLock) -> str:
        lock.confirm()
        name = self.documents.save("snapshots", snapshot)
        try:
            lock.confirm()  # saving can take minutes at a destination that is away
        except Problem:
            with suppress(Problem):
                self.forget([name])
            raise
        return name


def _beginning(reader: BlobReader, snapshot: str, name: str, max_bytes: int) -> bytes | HostError:
    try:
        file = StoredDisk(reader, name, reader.read_tree(snapshot).get(name))
        return file.read(0, min(file.size_bytes, max_bytes))
    except HostError as error:
        if error.code != errors.DAMAGED:
            raise
        return error


def _intact_tree(reader: BlobReader, snapshot: str) -> dict[str, ChunkList] | None:
    try:
        return reader.read_tree(snapshot)
    except HostError as error:
        if error.code != errors.DAMAGED:
            raise
        return None
