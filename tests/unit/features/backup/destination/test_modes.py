"""What the cluster may do at an append-only and at a read-only destination."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.backup.restic import program
from girginosvm.backup.stores import open_destination
from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.backup.destination_jobs import TryDestination
from girginosvm.core.backup.destinations import DestinationSettings, DestinationSpec
from girginosvm.core.errors import Conflict, HostError, Invalid, Unavailable
from girginosvm.daemon.worker.jobs.destinations import try_destination
from girginosvm.features.backup.destination import service
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.validation import with_changes
from girginosvm.features.backup.vm_backup.scan_commands import ScanDestination
from tests.support.feature_engine import Engine
from tests.support.repositories import (
    DISK,
    MIB,
    PASSWORD,
    MemoryDisk,
    change_byte,
    files_of,
    open_repository,
    restored_checksum,
)


def spec_of(root: Path, **mode: bool) -> DestinationSpec:
    return DestinationSpec(id="d1", name="nas", kind="local", path=str(root), **mode)


def contents(root: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


@pytest.fixture
def snapshot(tmp_path: Path) -> str:
    """Fills the directory with a backup, another file, and what a killed worker has left."""
    create_marker(tmp_path)
    with open_destination(spec_of(tmp_path)) as destination:
        destination.write("center/archive", b"one")
        (tmp_path / "partial/1-abandoned.partial").write_bytes(b"half")
        return open_repository(destination.repository("vm")).write_snapshot({DISK: MemoryDisk(MIB)}, {}).snapshot_id


@pytest.mark.parametrize("mode", ["append_only", "read_only"])
def test_store_refuses_each_deletion_and_replacement(tmp_path: Path, snapshot: str, mode: str) -> None:
    before = contents(tmp_path)
    with open_destination(spec_of(tmp_path, **{mode: True})) as destination:
        store = destination.repository("vm")
        for change in (
            lambda: destination.write("center/archive", b"two"),
            lambda: destination.delete("center/archive"),
            lambda: destination.delete_tree("vm"),
            lambda: destination.delete_tree("vm/locks"),
            lambda: store.save("snapshots", snapshot, b"other"),
            lambda: store.delete("snapshots", snapshot),
            lambda: store.delete("config", ""),
            lambda: program.prune(store, PASSWORD),
            lambda: program.repair(store, PASSWORD),
        ):
            with pytest.raises(HostError) as refusal:
                change()
            assert refusal.value.code == "destination-restricted"
    try_destination(TryDestination(spec_of(tmp_path, **{mode: True}), creates_marker=True), lambda *_: None)
    assert contents(tmp_path) == before


def test_append_only_destination_takes_backups_and_keeps_no_lock(tmp_path: Path, snapshot: str) -> None:
    before, disk = contents(tmp_path), MemoryDisk(MIB, seed=2)
    with open_destination(spec_of(tmp_path, append_only=True)) as destination:
        destination.write("center/archive", b"one")  # as after an answer that was lost
        repository = open_repository(destination.repository("vm"))
        second = repository.write_snapshot({DISK: disk}, {}, snapshot).snapshot_id
        assert restored_checksum(repository, second) == disk.checksum
    assert before.items() <= contents(tmp_path).items()
    assert not list((tmp_path / "vm/locks").iterdir())


def test_read_only_destination_is_restored_from_without_a_lock(tmp_path: Path, snapshot: str) -> None:
    changed_at = {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")}
    with open_destination(spec_of(tmp_path, read_only=True)) as destination:
        repository = open_repository(destination.repository("vm"), create=False)
        assert restored_checksum(repository, snapshot) == MemoryDisk(MIB).checksum
        with pytest.raises(HostError, match="read-only"):
            repository.write_snapshot({DISK: MemoryDisk(MIB)}, {})
    assert {path: path.stat().st_mtime_ns for path in tmp_path.rglob("*")} == changed_at


def test_destination_is_append_only_again_after_it_was_read_only(tmp_path: Path) -> None:
    spec = with_changes(spec_of(tmp_path, append_only=True), {"read_only": True})
    assert (spec.mode, with_changes(spec, {"read_only": False}).mode) == ("read-only", "append-only")


def test_mode_is_stored_from_level_four_on() -> None:
    command = StoreDestination(name="nas", settings=DestinationSettings(kind="local", path="/mnt", append_only=True))
    with pytest.raises(Conflict, match="feature level 4"):
        Engine(level=3).run(command)
    engine = Engine()
    destination = engine.run(command)["destination"]
    service.require_writable(engine.reader, destination)
    with pytest.raises(Conflict, match="nas is append-only"):
        service.require_deletable(engine.reader, destination)


def test_key_file_that_was_added_does_not_lock_the_backups_away(tmp_path: Path, snapshot: str) -> None:
    with open_destination(spec_of(tmp_path, append_only=True)) as destination:
        open_repository(other := destination.repository("other"))
        store = destination.repository("vm")
        for name in other.list("keys"):
            store.save("keys", name, other.load("keys", name))
        assert restored_checksum(open_repository(store), snapshot) == MemoryDisk(MIB).checksum


def test_damaged_files_stop_no_backup_where_they_cannot_be_replaced(tmp_path: Path, snapshot: str) -> None:
    for file in (files_of(tmp_path / "vm", "keys")[0], files_of(tmp_path / "vm", "index")[0], tmp_path / "vm/config"):
        change_byte(file, 20)
    before = contents(tmp_path)
    with open_destination(spec_of(tmp_path, append_only=True)) as destination:
        open_repository(destination.repository("vm")).write_snapshot({DISK: MemoryDisk(MIB)}, {}, snapshot)
    assert before.items() < contents(tmp_path).items()


def test_scan_at_a_time_adds_one_read_only_destination_for_a_bucket(engine: Engine) -> None:
    def add(name: str, **settings: str) -> str:
        command = StoreDestination(
            name=name, settings=DestinationSettings(**settings), secrets={"secret_key": "sealed"}
        )
        return str(engine.run(command)["destination"])

    engine.furnish()
    bucket, directory = add("a" * 63, kind="s3", bucket="backups"), add("nas", kind="local", path="/mnt")
    for destination, at, reason in (
        (directory, "2026-05-18", "not an S3 bucket"),
        (bucket, "yesterday", "expected a time"),
        (bucket, "2999-01-01", "is in the future"),
    ):
        with pytest.raises(Invalid, match=reason):
            engine.run(ScanDestination(destination=destination, at=at))
    started = engine.run(ScanDestination(destination=bucket, at="2026-05-18 06:00:00.9+03:00"))
    past = get_destination(engine.reader, started["destination"])
    assert (past.name, past.settings.location) == (
        f"{'a' * 44}-at-20260518-030000",
        "s3://backups@2026-05-18T03:00:00Z",
    )
    assert (past.mode, past.sealed_secrets) == ("read-only", {"secret_key": "sealed"})
    with pytest.raises(Unavailable, match=f"{past.name} is being scanned"):
        engine.run(ScanDestination(destination=bucket, at="2026-05-18T03:00Z"))
