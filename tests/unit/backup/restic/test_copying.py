"""Copies of snapshots between two repositories that have keys of their own, and are pruned separately."""

from __future__ import annotations

import hashlib
import random
import shutil

import pytest

from girginosvm.backup.restic import packs
from girginosvm.core.backup.copy_jobs import CopyArchive
from girginosvm.core.backup.destinations import MARKER_NAME, DestinationSpec
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.jobs import copies
from tests.support.repositories import change_byte, directory_store, files_of, open_repository

MIB = 1 << 20


class Pair:
    def __init__(self, root):
        self.paths = root / "first/repository", root / "second/repository"
        self.source, self.target = (open_repository(directory_store(path.parent)) for path in self.paths)
        self.data = random.Random(1).randbytes(3 * MIB) + b"text " * (MIB // 5 + 1) + bytes(2 * MIB)

    def back_up(self, data):
        return self.source.write_snapshot({}, {"disk": data}, tags=("backup=b",)).snapshot_id

    def copy(self, snapshot, data):
        summary = self.target.copy_snapshot(self.source, snapshot)
        assert (
            hashlib.sha256(self.target.read_file(summary.snapshot_id, "disk")).digest() == hashlib.sha256(data).digest()
        )
        return summary


@pytest.fixture
def pair(tmp_path, monkeypatch):
    monkeypatch.setattr(packs, "PACK_BYTES", MIB)
    return Pair(tmp_path)


def test_only_what_the_target_lacks_is_sent_and_a_repetition_adds_nothing(pair):
    first = pair.back_up(pair.data)
    assert pair.copy(first, pair.data).sent_bytes > 3 * MIB
    changed = b"x" + pair.data[1:]
    second = pair.back_up(changed)
    copied, again = pair.copy(second, changed), pair.copy(second, changed)
    assert MIB < copied.sent_bytes < 1.1 * MIB
    assert (again.snapshot_id, again.sent_bytes, again.has_met_loss) == (copied.snapshot_id, 0, False)
    assert [each.tags for each in pair.target.snapshots()] == [("backup=b",)] * 2


def test_chunks_that_the_target_has_lost_are_sent_again(pair):
    snapshot = pair.back_up(pair.data)
    copied = pair.copy(snapshot, pair.data)
    files_of(pair.paths[1], "data")[0].unlink()
    again = pair.copy(snapshot, pair.data)
    assert (again.snapshot_id, again.has_met_loss) == (copied.snapshot_id, True)


def test_repeated_copy_completes_the_snapshot_whose_tree_a_repair_has_removed(pair):
    pair.copy(pair.back_up(b"earlier"), b"earlier")
    before = files_of(pair.paths[1], "")
    snapshot = pair.back_up(b"later")
    copied = pair.copy(snapshot, b"later")
    for file in {*files_of(pair.paths[1], "data"), *files_of(pair.paths[1], "index")}.difference(before):
        file.unlink()
    assert (
        pair.target.copy_snapshot(pair.source, snapshot, earlier=copied.snapshot_id).snapshot_id == copied.snapshot_id
    )
    assert pair.target.read_file(copied.snapshot_id, "disk") == b"later"


def test_packs_of_a_killed_copy_are_not_sent_again(pair):
    snapshot = pair.back_up(pair.data)
    pair.copy(snapshot, pair.data)
    for kind in ("snapshots", "index"):  # they are written last
        for file in files_of(pair.paths[1], kind):
            file.unlink()
    assert pair.copy(snapshot, pair.data).sent_bytes == 0


@pytest.mark.parametrize(
    ("side", "method", "code"), [(1, "save", "destination-full"), (0, "load", "destination-failed")]
)
def test_copy_that_a_destination_ends_leaves_no_snapshot_and_is_continued(pair, monkeypatch, side, method, code):
    snapshot = pair.back_up(pair.data)
    store = (pair.source, pair.target)[side].documents.store
    works, calls = getattr(store, method), iter(range(2 if side else 3))

    def fail_later(kind, *arguments):
        if kind == "data" and next(calls, None) is None:
            raise HostError(code, "not now")
        return works(kind, *arguments)

    with monkeypatch.context() as patch:
        patch.setattr(store, method, fail_later)
        with pytest.raises(HostError, match="not now"):
            pair.target.copy_snapshot(pair.source, snapshot)
    assert pair.target.snapshots() == []
    assert 0 < pair.copy(snapshot, pair.data).sent_bytes < 3 * MIB


def test_damaged_backup_is_not_copied(pair):
    snapshot = pair.back_up(pair.data)
    change_byte(files_of(pair.paths[0], "data")[0], 100)
    with pytest.raises(HostError, match="changed or cut off"):
        pair.target.copy_snapshot(pair.source, snapshot)
    assert pair.target.snapshots() == []


@pytest.mark.parametrize("lost", ["nothing", "snapshots", "index", "data"])
def test_backup_says_whether_its_repository_has_lost_files(pair, lost):
    parent = pair.back_up(pair.data)
    shutil.rmtree(pair.paths[0] / lost, ignore_errors=True)
    assert pair.source.write_snapshot({}, {"disk": pair.data}, parent).has_met_loss == (lost != "nothing")


def test_repository_is_not_copied_into_itself(pair):
    snapshot = pair.back_up(pair.data)
    same = open_repository(directory_store(pair.paths[0].parent))
    with pytest.raises(HostError, match="must differ from the destination"):
        same.copy_snapshot(pair.source, snapshot)
    assert files_of(pair.paths[0], "locks") == []


@pytest.mark.parametrize("append_only", [False, True])
def test_archive_is_not_copied_onto_itself(tmp_path, monkeypatch, append_only):
    monkeypatch.setattr(copies, "check_checksum", lambda *_: None)
    for name in ("first", "second"):
        (tmp_path / name / "c/center").mkdir(parents=True)
        (tmp_path / name / "c/center/archive").write_bytes(b"archive")
        (tmp_path / name / MARKER_NAME).touch()
    (tmp_path / "alias").symlink_to("first")

    def copy_to(name):
        source = DestinationSpec(id="a", name="a", kind="local", path=str(tmp_path / "first"))
        target = DestinationSpec(id="b", name="b", kind="local", path=str(tmp_path / name), append_only=append_only)
        job = CopyArchive(source=source, target=target, cluster="c", name="archive", scratch=str(tmp_path))
        copies.copy_archive(job, lambda *_: None)

    files = {path for path in tmp_path.glob("*/**/*") if path.is_file()}
    copy_to("second")
    with pytest.raises(HostError, match="must differ from the destination"):
        copy_to("alias")
    assert {path for path in tmp_path.glob("*/**/*") if path.is_file()} == files
