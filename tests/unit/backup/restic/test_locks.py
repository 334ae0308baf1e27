"""Nothing is written or read beside a prune, and no lock has to be removed by hand."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
import threading
from datetime import UTC, datetime, timedelta

import pytest

from girginosvm.backup.restic import locks
from girginosvm.backup.restic.locks import LockFile
from girginosvm.backup.restic.repository import Repository
from girginosvm.core.errors import HostError
from tests.support.repositories import (
    DISK,
    PASSWORD,
    MemoryDisk,
    WatchedStore,
    directory_store,
    open_repository,
    restored_checksum,
)

NO_PROCESS = 1 << 23  # above the kernel's limit
GUEST_DISK = MemoryDisk(1000)


@pytest.fixture
def store(tmp_path):
    return directory_store(tmp_path)


@pytest.fixture
def repository(store):
    return open_repository(store)


def back_up(repository):
    return repository.write_snapshot({DISK: GUEST_DISK}, {}).snapshot_id


def lock_of_prune(repository, minutes=0, hostname="h9", pid=NO_PROCESS, pid_space=""):
    time = datetime.now(UTC) - timedelta(minutes=minutes)
    return repository.documents.save("locks", LockFile(time, True, hostname, "root", pid, pid_space))


@pytest.mark.parametrize(
    ("own_name", "lock", "is_stale"),
    [
        ("h1", {"minutes": 29}, False),
        ("h1", {"minutes": 31}, True),
        ("h9", {}, True),
        ("h9", {"pid": 1}, False),
        ("h9", {"pid_space": "another host of the same name"}, False),
        ("localhost.localdomain", {"hostname": "localhost.localdomain"}, False),
    ],
)
def test_a_prune_excludes_backups_and_restores_until_its_lock_is_stale(
    repository, store, monkeypatch, own_name, lock, is_stale
):
    monkeypatch.setattr(socket, "gethostname", lambda: own_name)
    snapshot = back_up(repository)
    name = lock_of_prune(repository, **lock)
    for action in (lambda: restored_checksum(repository, snapshot), lambda: back_up(repository)):
        if is_stale:
            action()
        else:
            with pytest.raises(HostError, match="in use by a process on"):
                action()
    assert list(store.list("locks")) == ([] if is_stale else [name])


def test_a_backup_waits_for_the_end_of_a_prune(repository, store, monkeypatch):
    name = lock_of_prune(repository)
    seen = []

    def end_prune(_):
        seen.append((list(store.list("locks")), store.list("data")))
        store.delete("locks", name)

    monkeypatch.setattr(locks.time, "sleep", end_prune)
    snapshot = back_up(Repository.open(store, PASSWORD))
    assert [step for step in seen if step[0]] == [([name], {})]
    assert restored_checksum(repository, snapshot) == GUEST_DISK.checksum


def test_the_lock_of_a_killed_worker_is_removed_at_once(repository, store, tmp_path):
    program = f"""
import os, pathlib
from tests.support.repositories import *
repository = open_repository(directory_store(pathlib.Path({str(tmp_path)!r})))
repository.write_snapshot({{}}, {{}}, on_progress=lambda *_: os.kill(os.getpid(), 9))
"""
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == -9
    assert len(store.list("locks")) == 1
    locks.wait_for_locks(repository.documents, 0, also_shared=True)
    assert not store.list("locks")


def test_a_cut_off_lock_is_removed(repository, store, monkeypatch):
    monkeypatch.setattr(locks, "_UPLOAD_S", 0)
    store.save("locks", "a" * 64, b"cut off")
    back_up(repository)
    assert not store.list("locks")


@pytest.mark.parametrize("moment", ["data", "index", "snapshots"])
@pytest.mark.parametrize("cause", ["removed", "too old"])
def test_a_writer_whose_lock_has_lapsed_commits_nothing(store, monkeypatch, moment, cause):
    def lapse(kind):
        if kind == moment and cause == "removed":
            for name in store.list("locks"):
                store.delete("locks", name)
        elif kind == moment:
            monkeypatch.setattr(locks, "VALID_S", 0)

    with pytest.raises(HostError, match="has expired or was removed"):
        back_up(open_repository(WatchedStore(store, lapse)))
    assert not store.list("snapshots")
    assert bool(store.list("index")) == (moment != "data")


def test_a_renewal_does_not_bring_back_a_lost_lock(repository, store):
    with locks.lock_for_writing(repository.documents, 0) as lock:
        store.delete("locks", *store.list("locks"))
        lock.renew()
        with pytest.raises(HostError, match="has expired or was removed"):
            lock.confirm()
    assert not store.list("locks")


def test_a_lock_is_renewed_without_a_gap_also_after_a_failure(store, monkeypatch):
    monkeypatch.setattr(locks, "RENEW_S", 0.01)
    seen, renewed = [], threading.Event()

    def watch(kind):
        if kind == "locks":
            seen.append(tuple(store.list("locks")))
            if len(seen) == 2:
                raise HostError("destination-failed", "away")
            if len(seen) == 5:
                renewed.set()

    with locks.lock_for_writing(open_repository(WatchedStore(store, watch)).documents, 0) as lock:
        assert renewed.wait(60)
        lock.confirm()
    assert [len(names) for names in seen[:5]] == [0, 1, 1, 1, 1]
    assert len(set(seen[1:5])) == 3
    assert not store.list("locks")


def test_a_full_destination_can_be_restored_from_and_emptied(repository, store):
    def refuse(_):
        raise HostError("destination-full", os.strerror(28))

    snapshot = back_up(repository)
    full = open_repository(WatchedStore(store, refuse), create=False)
    assert restored_checksum(full, snapshot) == GUEST_DISK.checksum

    lock_of_prune(repository)
    with pytest.raises(HostError, match="in use"):
        restored_checksum(full, snapshot)
    full.forget([snapshot])
    assert repository.snapshots() == []
