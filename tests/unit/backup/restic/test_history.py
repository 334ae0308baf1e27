"""The requests of a backup, a copy and a scan do not grow with earlier backups, and no shortcut hides a loss."""

from __future__ import annotations

import os
import shutil
from datetime import UTC, datetime

import pytest

from girginosvm.backup.restic import index_files
from girginosvm.backup.restic.index_files import MAX_LOOSE_FILES, IndexFile, next_bundle
from girginosvm.backup.restic.locks import LockFile
from tests.support.backup_history import MANIFEST, CountedStore, add_history, back_up, back_up_full_disk, copy, scan
from tests.support.repositories import DISK, MIB, MemoryDisk, change_byte, files_of, open_repository, restored_checksum


@pytest.fixture(autouse=True)
def without_flushes(monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)


def requests_of(work, *stores):
    before = sum(store.counts["requests"] for store in stores)
    work()
    return sum(store.counts["requests"] for store in stores) - before


@pytest.mark.parametrize("mode", ["append-only", pytest.param("normal", marks=pytest.mark.soak)])
def test_requests_of_a_backup_and_its_copy_are_bounded_after_any_history(tmp_path, mode):
    source, target = CountedStore(tmp_path / "first", mode), CountedStore(tmp_path / "second", mode)
    snapshots = add_history(source, 45, as_0_4_0=True)
    shutil.copytree(source.path, target.path)

    def back_up_and_copy():
        return (
            requests_of(lambda: snapshots.append(back_up(source, snapshots[-1])), source),
            requests_of(lambda: copy(source, target, snapshots[-1]), source, target),
        )

    assert min(back_up_and_copy()) > 60  # these add the first bundles
    backups, copies = zip(*(back_up_and_copy() for _ in range(MAX_LOOSE_FILES + 1)), strict=True)
    assert max(backups) <= min(1.5 * min(backups), 32)
    assert max(copies) <= min(1.5 * min(copies), 60)
    for store in (source, target):
        assert open_repository(store).find_incomplete(store.list("snapshots")) == []


def test_bundles_of_ten_thousand_backups_repeat_each_index_file_a_few_times():
    loose, written_bytes = [], 0
    for _ in range(10_000):
        if bundle := next_bundle(loose):
            loose = [*sorted(loose, key=len)[len(bundle.bundled) :], b"".join(bundle.bundled)]
            written_bytes += len(loose[-1])
        loose.append(b"x")
        assert len(loose) <= MAX_LOOSE_FILES
    assert written_bytes < 10 * 10_000


def test_index_that_is_larger_than_a_bundle_gets_several(tmp_path, monkeypatch):
    monkeypatch.setattr(index_files, "_MAX_BUNDLE_BYTES", 5000)
    store = CountedStore(tmp_path)
    snapshots = add_history(store, 40, as_0_4_0=True)
    requests = [requests_of(lambda: back_up(store, None), store) for _ in range(5)]
    assert requests[-1] < requests[0] - 20
    assert max(store.list("index").values()) < 1.4 * 5000
    assert open_repository(store).find_incomplete(snapshots) == []


class Bundled:
    """The backup of a disk, whose index file is in a bundle."""

    def __init__(self, root):
        self.store, self.disk = CountedStore(root), MemoryDisk(MIB)
        self.snapshot = open_repository(self.store).write_snapshot({DISK: self.disk}, {}).snapshot_id
        self.disk.changes = []
        (self.index_file,), self.pack = files_of(self.store.path, "index"), files_of(self.store.path, "data")[0]
        bundle = IndexFile([], (self.index_file.read_bytes(),))
        self.bundle = self.store.path / "index" / open_repository(self.store).documents.save("index", bundle)

    def back_up_again(self):
        repository = open_repository(self.store)
        summary = repository.write_snapshot({DISK: self.disk}, {}, self.snapshot)
        assert restored_checksum(repository, summary.snapshot_id) == self.disk.checksum
        return summary


@pytest.fixture
def bundled(tmp_path):
    return Bundled(tmp_path)


@pytest.mark.parametrize("lost", ["index_file", "pack"])
def test_a_bundle_does_not_stand_in_for_a_file_that_is_gone(bundled, lost):
    getattr(bundled, lost).unlink()
    summary = bundled.back_up_again()
    assert (summary.has_met_loss, summary.is_incremental, summary.sent_bytes > MIB) == (True, False, True)


@pytest.mark.parametrize("damaged", ["index_file", "bundle"])
def test_the_next_backup_removes_a_cut_off_file_and_loses_nothing(bundled, damaged):
    os.truncate(getattr(bundled, damaged), 50)
    assert bundled.back_up_again().is_incremental
    assert not getattr(bundled, damaged).exists()


def test_a_changed_byte_in_a_bundled_file_harms_no_backup_and_a_repair_finds_it(bundled):
    change_byte(bundled.index_file, 40)
    assert bundled.back_up_again().is_incremental
    open_repository(bundled.store).remove_broken_files()
    assert not bundled.index_file.exists()
    assert bundled.back_up_again().is_incremental


def test_a_bundle_with_other_content_hides_no_index_file(bundled):
    bundled.bundle.unlink()
    other = os.urandom(bundled.index_file.stat().st_size)
    open_repository(bundled.store).documents.save("index", IndexFile([], (other,)))
    assert bundled.back_up_again().is_incremental


@pytest.mark.parametrize("size_gib", [4, pytest.param(200, marks=pytest.mark.soak)])
def test_a_scan_reads_neither_the_index_nor_the_list_of_chunks_also_of_a_copy(tmp_path, size_gib):
    source, target = CountedStore(tmp_path / "first"), CountedStore(tmp_path / "second")
    snapshot = back_up_full_disk(source, size_gib << 30)
    shutil.copytree(source.path, target.path, copy_function=os.link, ignore=shutil.ignore_patterns("snapshots"))
    manifest = open_repository(source).read_file(snapshot, MANIFEST)
    for store, name in ((target, copy(source, target, snapshot)), (source, snapshot)):
        store.counts.clear()
        assert scan(store).manifests == {name: manifest}
        assert store.counts["bytes"] < 64 << 10


def test_a_scan_of_backups_of_earlier_releases_locks_and_lists_once(tmp_path):
    store = CountedStore(tmp_path)
    snapshots = add_history(store, 30, as_0_4_0=True)
    store.counts.clear()
    assert scan(store).manifests.keys() == set(snapshots)
    assert store.counts["names"] < 5 * 30


@pytest.mark.parametrize("as_0_4_0", [False, True])
def test_a_scan_reports_a_damaged_snapshot_and_lists_the_others(tmp_path, as_0_4_0):
    store = CountedStore(tmp_path)
    damaged, intact = add_history(store, 2, as_0_4_0=as_0_4_0)
    change_byte(store.path / "snapshots" / damaged, 40)
    found = scan(store)
    assert (list(found.manifests), found.problem.code) == ([intact], "backup-damaged")
    shutil.rmtree(store.path / "index")
    assert scan(store).manifests == {}


def test_a_prune_keeps_a_scan_only_from_backups_of_earlier_releases(tmp_path, monkeypatch):
    monkeypatch.setattr("girginosvm.daemon.worker.jobs.vm_backups._SHORT_RETRY_S", 0)
    store = CountedStore(tmp_path)
    new = back_up(store, *add_history(store, 1, as_0_4_0=True))
    open_repository(store).documents.save("locks", LockFile(datetime.now(UTC), True, "h9"))
    found = scan(store)
    assert (list(found.manifests), found.problem.code) == ([new], "repository-locked")
