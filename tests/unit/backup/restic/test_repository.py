"""What we write into a repository comes back, and only what has changed is read and sent."""

from __future__ import annotations

import hashlib
import os

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from girginosvm.backup.restic import blob_writer, packs, trees
from girginosvm.core.errors import HostError
from tests.support.file_source import FileSource
from tests.support.repositories import (
    DISK,
    MIB,
    MemoryDisk,
    WatchedStore,
    directory_store,
    open_repository,
    restore_disk,
    restored_checksum,
)


@pytest.fixture
def store(tmp_path):
    return directory_store(tmp_path)


@pytest.fixture
def repository(store):
    return open_repository(store)


@pytest.mark.parametrize("size", [0, 1, MIB, 2 * MIB + 512, 30 * MIB + 7])
def test_a_disk_and_its_files_come_back(store, size):
    disk, files = MemoryDisk(size), {"vm.json": b"{}", "empty": b"", "zeros": bytes(9), "large": os.urandom(MIB + 1)}
    progress = []
    summary = open_repository(store).write_snapshot({DISK: disk}, files, None, ["a"], lambda *at: progress.append(at))

    repository = open_repository(store, create=False)
    assert restored_checksum(repository, summary.snapshot_id) == disk.checksum
    assert {name: repository.read_file(summary.snapshot_id, name) for name in files} == files
    assert [(found.id, found.tags) for found in repository.snapshots()] == [(summary.snapshot_id, ("a",))]
    assert (summary.read_bytes, summary.sent_bytes) == (size, sum(store.list("data").values()))
    assert progress == sorted(progress)
    assert progress[-1] == (size, size)
    assert not store.list("locks")


def test_only_changed_chunks_are_read_and_both_backups_stay_complete(repository):
    disk = MemoryDisk(8 * MIB)
    first, before = repository.write_snapshot({DISK: disk}, {}), disk.checksum
    disk.write(MIB - 1, b"ab")
    second = repository.write_snapshot({DISK: disk}, {}, first.snapshot_id)

    assert (first.is_incremental, second.is_incremental, second.read_bytes) == (False, True, 2 * MIB)
    assert restored_checksum(repository, first.snapshot_id) == before
    repository.forget([first.snapshot_id])
    assert restored_checksum(repository, second.snapshot_id) == disk.checksum


@pytest.mark.parametrize("cause", ["changes unknown", "no parent", "parent forgotten", "size changed", "other name"])
def test_without_a_usable_parent_everything_is_read_and_only_news_are_sent(repository, cause):
    disk = MemoryDisk(8 * MIB)
    parent = repository.write_snapshot({"disk1.raw" if cause == "other name" else DISK: disk}, {}).snapshot_id
    disk.content[0] ^= 1
    disk.changes = None if cause == "changes unknown" else []
    if cause == "parent forgotten":
        repository.forget([parent])
    if cause == "size changed":
        disk.content += b"more"
    summary = repository.write_snapshot({DISK: disk}, {}, None if cause == "no parent" else parent)

    assert (summary.is_incremental, summary.read_bytes) == (False, disk.size_bytes)
    assert summary.sent_bytes < 1.1 * MIB
    assert restored_checksum(repository, summary.snapshot_id) == disk.checksum


@settings(max_examples=15, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.tuples(st.integers(0, 4999), st.integers(1, 900), st.integers(0, 2)), max_size=4), st.data())
def test_any_writes_and_reads_give_the_content_of_the_disk(repository, monkeypatch, writes, data):
    monkeypatch.setattr(trees, "_SMALL_CHUNK_BYTES", 256)
    monkeypatch.setattr(trees, "_IDS_AT_ONCE", 3)
    disk = MemoryDisk(5000)
    snapshot = repository.write_snapshot({DISK: disk}, {}).snapshot_id
    for offset, length, value in writes:
        disk.changes = []
        disk.write(offset, bytes([value]) * min(length, 5000 - offset))
        snapshot = repository.write_snapshot({DISK: disk}, {}, snapshot).snapshot_id

    assert restored_checksum(repository, snapshot) == disk.checksum
    start = data.draw(st.integers(0, 5000))
    length = data.draw(st.integers(0, 5000 - start))
    with repository.open_disk(snapshot, DISK) as stored:
        assert stored.read(start, length) == disk.read(start, length)
        assert sum(length for _, length in (*stored.data_ranges(), *stored.zero_ranges())) == 5000
        assert not any(any(disk.read(*zeros)) for zeros in stored.zero_ranges())


def test_holes_and_discarded_ranges_of_a_large_disk_are_not_read(repository, tmp_path):
    path, size, data = tmp_path / "disk", (256 << 30) + 512, os.urandom(4 * MIB)
    with path.open("wb") as file:
        file.truncate(size)
        os.pwrite(file.fileno(), data, 100 << 30)
    with FileSource(path) as source:
        first = repository.write_snapshot({DISK: source}, {})
    with path.open("wb") as file:
        file.truncate(size)
    with FileSource(path, changed=[(0, size)]) as source:
        second = repository.write_snapshot({DISK: source}, {}, first.snapshot_id)

    written = []
    for summary in (first, second):
        restore_disk(repository, summary.snapshot_id, DISK, lambda at, data: written.append((at, hashlib.sha256(data))))
    assert (first.read_bytes, second.read_bytes, second.is_incremental) == (4 * MIB, 0, True)
    assert [(at, checksum.digest()) for at, checksum in written] == [(100 << 30, hashlib.sha256(data).digest())]


@pytest.mark.parametrize("changed", [[], [(0, MIB)]])
def test_data_that_has_vanished_beside_the_list_of_changes_ends_the_list(repository, tmp_path, changed):
    path = tmp_path / "disk"
    path.write_bytes(os.urandom(4 * MIB))
    with FileSource(path) as source:
        parent = repository.write_snapshot({DISK: source}, {}).snapshot_id
    os.truncate(path, 2 * MIB + 512)
    os.truncate(path, 4 * MIB)
    with FileSource(path, changed) as source:
        summary = repository.write_snapshot({DISK: source}, {}, parent)

    assert (summary.is_incremental, summary.has_met_loss) == (False, False)
    assert restored_checksum(repository, summary.snapshot_id) == hashlib.sha256(path.read_bytes()).hexdigest()


def test_a_second_attempt_sends_only_the_rest(store, monkeypatch):
    monkeypatch.setattr(packs, "PACK_BYTES", MIB)
    monkeypatch.setattr(blob_writer, "INDEX_AFTER_BYTES", 4 * MIB)
    disk = MemoryDisk(32 * MIB)  # 20 MiB when compressed

    def fail_late(kind):
        if kind == "data" and len(store.list("index")) >= 2:
            raise HostError("destination-full", "full")

    with pytest.raises(HostError, match="full"):
        open_repository(WatchedStore(store, fail_late)).write_snapshot({DISK: disk}, {})
    assert not store.list("snapshots")
    repository = open_repository(store)
    summary = repository.write_snapshot({DISK: disk}, {})

    assert summary.sent_bytes < 13 * MIB
    assert restored_checksum(repository, summary.snapshot_id) == disk.checksum


def test_a_failure_at_any_file_leaves_a_repository_that_the_next_backup_uses(tmp_path):
    disk = MemoryDisk(MIB)
    order = []
    open_repository(WatchedStore(directory_store(tmp_path), order.append)).write_snapshot({DISK: disk}, {})
    assert order == ["keys", "keys", "config", "locks", "data", "data", "index", "snapshots"]

    for count in range(len(order)):
        store, allowed = directory_store(tmp_path / str(count)), [True] * count
        with pytest.raises(IndexError):
            open_repository(WatchedStore(store, lambda _, left=allowed: left.pop())).write_snapshot({DISK: disk}, {})
        repository = open_repository(store)
        assert repository.snapshots() == []
        assert restored_checksum(repository, repository.write_snapshot({DISK: disk}, {}).snapshot_id) == disk.checksum


def test_a_disk_that_has_shrunk_is_not_saved(repository, tmp_path):
    path = tmp_path / "disk"
    path.write_bytes(os.urandom(2 * MIB))
    with FileSource(path) as source, pytest.raises(HostError, match="No data available"):
        repository.write_snapshot({DISK: source}, {}, on_progress=lambda *_: os.truncate(path, MIB))
    assert repository.snapshots() == []
