"""The real restic works on what we write, and we continue after it has pruned or repaired a repository."""

from __future__ import annotations

import hashlib
import json
import os
import shutil

import pytest

from girginosvm.backup.restic import program, verification
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.check_jobs import WHOLE, Examination, ExamineRepository, PruneRepository
from girginosvm.core.backup.destinations import DestinationSpec, RepositorySpec
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.jobs import backup_checks
from tests.support.backup_history import CountedStore, add_history, back_up, scan
from tests.support.backup_servers import run_server
from tests.support.repositories import (
    DISK,
    MIB,
    PASSWORD,
    MemoryDisk,
    change_byte,
    directory_store,
    files_of,
    open_repository,
    restic,
    restored_checksum,
)

pytestmark = pytest.mark.host


def soak(*values):
    return [pytest.param(value, marks=pytest.mark.soak) for value in values]


class Backups:
    """Two backups of a disk, which differ in its first four MiB."""

    def __init__(self, root, store):
        self.path, self.store, self.disk = root / "repository", store, MemoryDisk(8 * MIB + 512)
        self.repository = open_repository(self.store)
        self.checksums = {}
        self.first = self.add(None)
        self.first_pack, self.first_tree = files_of(self.path, "data")
        self.disk.write(0, os.urandom(4 * MIB))
        self.second = self.add(self.first)
        self.second_pack = next(path for path in files_of(self.path, "data") if path != self.first_pack)

    def add(self, parent):
        files = {"vm.json": b'{"name": "web"}', "empty": b""}
        self.summary = self.repository.write_snapshot({DISK: self.disk}, files, parent, ["vm=web"])
        self.checksums[self.summary.snapshot_id] = self.disk.checksum
        self.disk.changes = []
        return self.summary.snapshot_id

    def is_restorable(self, snapshot):
        by_restic = hashlib.sha256(restic(self.store, "dump", snapshot, DISK)).hexdigest()
        return by_restic == restored_checksum(self.repository, snapshot) == self.checksums[snapshot]

    def verify(self):
        findings = verification.examine(self.store, PASSWORD, self.checksums)
        assert findings.complaint
        return verification.repair(self.store, PASSWORD, self.checksums, findings.broken_packs)


@pytest.fixture
def backups(tmp_path):
    return Backups(tmp_path, directory_store(tmp_path))


def test_restic_checks_lists_dumps_and_restores(backups, tmp_path):
    assert b"no errors were found" in restic(backups.store, "check", "--read-data")
    listed = json.loads(restic(backups.store, "snapshots", "--json", "--tag", "vm=web"))
    assert [snapshot["id"] for snapshot in listed] == [backups.first, backups.second]
    assert backups.is_restorable(backups.first)

    restic(backups.store, "restore", "latest", "--verify", "--target", str(tmp_path / "out"))
    assert hashlib.sha256((tmp_path / "out" / DISK).read_bytes()).hexdigest() == backups.disk.checksum
    assert (tmp_path / "out/vm.json").read_bytes() == b'{"name": "web"}'


def test_restic_does_not_mind_bundles_and_its_prune_deletes_them(tmp_path):
    store = CountedStore(tmp_path)
    first, *kept = add_history(store, 30)
    kept.append(back_up(store, kept[-1]))
    assert len(store.list("index")) > 31
    said = restic(store, "check", "--read-data")
    assert (b"no errors were found" in said, b"non-critical" in said) == (True, False)

    open_repository(store).forget([first])
    program.prune(store, PASSWORD)
    assert len(store.list("index")) == 1
    kept.append(back_up(store, kept[-1]))
    assert open_repository(store).find_incomplete(kept) == []
    assert scan(store).manifests.keys() == set(kept)


def test_an_open_disk_keeps_a_prune_away(backups):
    with backups.repository.open_disk(backups.first, DISK) as disk:
        content = disk.read(0, disk.size_bytes)
        with pytest.raises(HostError, match="in use"):
            program.prune(backups.store, PASSWORD)
        with pytest.raises(AssertionError, match="repository is already locked by PID"):
            restic(backups.store, "prune")
    assert hashlib.sha256(content).hexdigest() == backups.checksums[backups.first]
    assert not backups.store.list("locks")


def test_backups_continue_after_a_prune_has_rewritten_packs(backups):
    assert backups.is_restorable(backups.second)
    backups.repository.forget([backups.first])
    for kind in ("index", "snapshots", "locks", "data"):
        backups.store.save(kind, "a" * 64, b"cut off")
    program.prune(backups.store, PASSWORD)
    assert not backups.first_pack.exists()

    backups.disk.write(5 * MIB, b"new")
    third = backups.add(backups.second)
    assert (backups.summary.is_incremental, backups.summary.read_bytes) == (True, MIB)
    assert backups.is_restorable(backups.second)
    assert backups.is_restorable(third)
    assert program.check(backups.store, PASSWORD) is None


@pytest.mark.parametrize("damage", ["changed", *soak("cut off", "deleted")])
def test_damage_is_found_and_the_next_backup_is_intact(backups, damage):
    if damage == "changed":
        change_byte(backups.second_pack, MIB // 2)
    elif damage == "cut off":
        os.truncate(backups.second_pack, 3 * MIB)
    else:
        backups.second_pack.unlink()

    assert backups.verify() == [backups.second]
    assert backups.is_restorable(backups.first)
    assert backups.is_restorable(backups.add(backups.second))
    assert not backups.summary.is_incremental
    assert backups.is_restorable(backups.second)
    assert program.check(backups.store, PASSWORD) is None


@pytest.mark.parametrize("damage", ["index deleted", *soak("index changed", "header changed")])
def test_a_repair_restores_what_has_a_substitute(backups, damage):
    if damage == "index changed":
        change_byte(files_of(backups.path, "index")[0], 50)
    elif damage == "index deleted":
        files_of(backups.path, "index")[0].unlink()
    else:
        change_byte(backups.first_pack, -10)

    assert backups.verify() == []
    assert backups.is_restorable(backups.first)
    assert program.check(backups.store, PASSWORD) is None


def test_a_damaged_tree_costs_one_backup(backups):
    change_byte(backups.first_tree, 20)
    assert backups.verify() == [backups.first]
    assert backups.is_restorable(backups.second)


def test_exactly_one_quarter_finds_a_broken_pack(backups):
    change_byte(backups.second_pack, 100)
    found = [verification.examine(backups.store, PASSWORD, [], (part, 4)).broken_packs for part in (1, 2, 3, 4)]
    assert sorted(found) == [[], [], [], [backups.second_pack.name]]


@pytest.mark.parametrize("kind", ["webdav", *soak("s3", "ftp", "sftp")])
def test_restic_repairs_and_prunes_at_a_server_and_backups_continue(kind):
    with run_server(kind) as server, open_destination(server.spec(), retry_s=0) as destination:
        store, disk = destination.repository("c/vm/web"), MemoryDisk(2 * MIB)
        repository = open_repository(store)
        first = repository.write_snapshot({DISK: disk}, {}).snapshot_id
        pack = max((sizes := store.list("data")), key=sizes.get)
        content = store.load("data", pack)
        store.delete("data", pack)
        store.save("data", pack, bytes([content[0] ^ 1]) + content[1:])

        findings = verification.examine(store, PASSWORD, [first])
        assert findings.broken_packs == [pack]
        assert verification.repair(store, PASSWORD, [first], [pack]) == [first]
        disk.write(0, os.urandom(2 * MIB))
        second = repository.write_snapshot({DISK: disk}, {}, first).snapshot_id
        repository.forget([first])
        program.prune(store, PASSWORD)

        assert len(store.list("data")) == 2
        assert program.check(store, PASSWORD) is None
        by_restic = hashlib.sha256(restic(store, "dump", second, DISK)).hexdigest()
        assert by_restic == restored_checksum(repository, second) == disk.checksum


def test_a_missing_program_is_refused_with_its_package(backups, monkeypatch):
    monkeypatch.setenv("PATH", "/nonexistent")
    with pytest.raises(HostError) as refusal:
        program.check(backups.store, PASSWORD)
    assert (refusal.value.code, refusal.value.hint) == ("program-missing", "apt install restic")


def test_the_jobs_replace_a_key_file_prune_and_report_a_lost_repository(backups, tmp_path):
    spec = RepositorySpec(DestinationSpec(id="", name="nas", kind="local", path=str(tmp_path)), "repository", PASSWORD)
    job, progress = ExamineRepository(repository=spec, snapshots=(backups.first, backups.second), part=WHOLE), []
    change_byte(files_of(backups.path, "keys")[0], 5)
    backups.repository.forget([backups.first])

    assert backup_checks.examine_repository(job, lambda *at: progress.append(at)) == Examination((backups.first,))
    assert progress[-1] == (sum(backups.store.list("data").values()),) * 2
    backup_checks.prune_repository(PruneRepository(repository=spec), print)
    assert not backups.first_pack.exists()
    assert backups.is_restorable(backups.second)

    shutil.rmtree(backups.path)
    assert backup_checks.examine_repository(job, print) == Examination(job.snapshots)
    assert not backups.path.exists()
