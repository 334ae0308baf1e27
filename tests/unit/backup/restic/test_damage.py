"""A changed byte never reaches a restored disk, and the next backup needs no repair by hand."""

from __future__ import annotations

import hashlib
import json
import os

import pytest

from girginosvm.backup.restic.repository import Repository
from girginosvm.core.errors import HostError
from tests.support.repositories import (
    DISK,
    MIB,
    MemoryDisk,
    change_byte,
    directory_store,
    files_of,
    open_repository,
    restored_checksum,
)


class Backup:
    def __init__(self, root, size):
        self.path, self.store, self.disk = root / "repository", directory_store(root), MemoryDisk(size)
        self.snapshot = open_repository(self.store).write_snapshot({DISK: self.disk}, {}).snapshot_id
        self.disk.changes = []

    def restore(self):
        return restored_checksum(open_repository(self.store, create=False), self.snapshot)

    def back_up_again(self):
        repository = open_repository(self.store)
        summary = repository.write_snapshot({DISK: self.disk}, {}, self.snapshot)
        assert restored_checksum(repository, summary.snapshot_id) == self.disk.checksum
        return summary


@pytest.fixture
def backup(tmp_path):
    return Backup(tmp_path, 5 * MIB)


@pytest.mark.parametrize("step", [53, pytest.param(1, marks=pytest.mark.soak)])
def test_every_changed_byte_is_refused_or_does_not_matter(tmp_path, step):
    backup, refused = Backup(tmp_path, 100), set()
    for path in files_of(backup.path, ""):
        for position in range(0, path.stat().st_size, step):
            change_byte(path, position)
            try:
                assert backup.restore() == backup.disk.checksum
            except HostError as error:
                refused.add((path.relative_to(backup.path).parts[0], error.code, path.name in error.detail))
            change_byte(path, position)
    # The other files have a substitute: the second key file, and the headers of the packs for the index.
    assert refused == {("data", "backup-damaged", True), ("snapshots", "backup-damaged", True)}


def test_exchanged_chunks_are_refused(backup):
    repository = open_repository(backup.store)
    backup.disk.content = bytearray(os.urandom(2 * MIB))
    before = set(files_of(backup.path, "data"))
    backup.snapshot = repository.write_snapshot({DISK: backup.disk}, {}).snapshot_id
    pack = next(path for path in files_of(backup.path, "data") if path not in before)
    content, length = pack.read_bytes(), MIB + 32
    pack.write_bytes(content[length : 2 * length] + content[:length] + content[2 * length :])

    with pytest.raises(HostError, match=f"data/{pack.name} at the destination has been changed"):
        backup.restore()


@pytest.mark.parametrize("create", [False, True])
def test_a_wrong_key_is_refused_and_changes_nothing(backup, create):
    before = files_of(backup.path, "")
    with pytest.raises(HostError) as refusal:
        Repository.open(backup.store, "another key", create=create)
    assert refusal.value.code == "repository-key-wrong"
    assert files_of(backup.path, "") == before


def test_backups_without_their_key_files_get_no_new_key(backup):
    for path in files_of(backup.path, "keys"):
        path.unlink()
    with pytest.raises(HostError, match=r"keys/\* is missing"):
        open_repository(backup.store)
    assert not backup.store.list("keys")


def test_a_key_file_cannot_demand_much_memory(backup):
    content = json.dumps(json.loads(files_of(backup.path, "keys")[0].read_text()) | {"N": 1 << 30}).encode()
    backup.store.save("keys", hashlib.sha256(content).hexdigest(), content)
    assert backup.restore() == backup.disk.checksum


@pytest.mark.parametrize("is_cut_off", [False, True])
def test_the_next_backup_sends_a_lost_pack_again_and_so_completes_the_old_one(backup, is_cut_off):
    pack = files_of(backup.path, "data")[0]
    os.truncate(pack, MIB) if is_cut_off else pack.unlink()
    with pytest.raises(HostError, match=pack.name):
        backup.restore()
    assert open_repository(backup.store).find_incomplete([backup.snapshot]) == [backup.snapshot]

    assert not backup.back_up_again().is_incremental
    assert backup.restore() == backup.disk.checksum
    assert open_repository(backup.store).find_incomplete([backup.snapshot]) == []


@pytest.mark.parametrize("kind", ["index", "keys"])
def test_the_next_backup_replaces_a_damaged_file(backup, kind):
    path = files_of(backup.path, kind)[0]
    change_byte(path, 40)

    assert backup.back_up_again().sent_bytes < 1000
    assert not path.exists()
    assert len(backup.store.list(kind)) == 2
    assert backup.restore() == backup.disk.checksum


def test_the_next_backup_replaces_a_damaged_config(backup):
    change_byte(backup.path / "config", 40)
    backup.back_up_again()
    plain = open_repository(backup.store).documents.key.unseal(backup.store.load("config", ""))
    assert json.loads(plain)["version"] == 2


@pytest.mark.parametrize("kind", ["index", "snapshots"])
def test_a_cut_off_file_is_deleted_unless_another_writer_is_at_work(backup, kind):
    """A backup reads no other snapshot than its parent. Those are examined before each prune and repair."""
    clean_up = backup.back_up_again if kind == "index" else open_repository(backup.store).remove_broken_files
    backup.store.save(kind, "a" * 64, b"cut off")
    with open_repository(backup.store).open_disk(backup.snapshot, DISK):
        backup.back_up_again()
        clean_up()
    assert "a" * 64 in backup.store.list(kind)
    assert "a" * 64 not in [each.id for each in open_repository(backup.store).snapshots()]

    clean_up()
    assert backup.back_up_again().is_incremental
    assert "a" * 64 not in backup.store.list(kind)
