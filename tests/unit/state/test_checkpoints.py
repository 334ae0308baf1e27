"""Checkpoints copy applied changes into the database file, and notice disk errors."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import apsw
import pytest

from girginosvm.state import checkpoints
from tests.support.sample_feature import FillShelf, MakeToy
from tests.support.sample_state_machine import StateMachineHarness


class _File(apsw.VFSFile):
    def __init__(self, disk: FailingDisk, name: object, flags: list[int]) -> None:
        self._disk = disk
        super().__init__("unix", name, flags)

    def xSync(self, flags: int) -> None:
        if self._disk.fails:
            raise apsw.IOError("the disk does not take it")
        super().xSync(flags)


class FailingDisk(apsw.VFS):
    """A file system whose flushes fail if `fails` is set."""

    def __init__(self) -> None:
        self.fails = False
        super().__init__("failing", "unix", makedefault=True)

    def xOpen(self, name: object, flags: list[int]) -> _File:
        return _File(self, name, flags)


@pytest.fixture
def disk() -> Iterator[FailingDisk]:
    before = apsw.vfs_details()[0]["zName"]
    failing_disk = FailingDisk()
    yield failing_disk
    failing_disk.unregister()
    apsw.set_default_vfs(before)


def is_file_complete(harness: StateMachineHarness) -> bool:
    """The database file contains everything, without the write-ahead log."""
    copy = harness.path.with_name("copy.db")
    copy.write_bytes(harness.path.read_bytes())
    db = apsw.Connection(str(copy))
    try:
        row = db.execute("SELECT applied_index FROM machine_state").fetchone()
    except apsw.SQLError:  # there are no tables
        return False
    finally:
        db.close()
    return row == (harness.machine.applied_index(),)


def test_checkpoint_runs_when_the_write_ahead_log_has_grown(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoints, "_CHECKPOINT_PAGES", 60)
    monkeypatch.setattr(checkpoints, "_PORTION_PAGES", 10)
    harness = StateMachineHarness(tmp_path / "state.db")
    results = set()
    for _ in range(30):
        harness.run(FillShelf(rows=50))
        results.add(is_file_complete(harness))
    assert results == {True, False}
    assert (tmp_path / "state.db-wal").stat().st_size < 200 * 4200
    harness.close()


def test_failed_checkpoint_is_logged_and_repeated(
    tmp_path: Path, disk: FailingDisk, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    """SQLite ignores errors of its automatic checkpoints, and the next flush succeeds without writing anything."""
    monkeypatch.setattr(checkpoints, "_CHECKPOINT_PAGES", 20)
    monkeypatch.setattr(checkpoints, "_PORTION_PAGES", 10)
    harness = StateMachineHarness(tmp_path / "state.db")
    assert harness.machine.checkpoint() == 1
    harness.run(MakeToy(name="top"))  # SQLite starts a new write-ahead log and flushes it
    disk.fails = True
    harness.run(FillShelf(rows=400))
    assert "checkpoint.failed" in capfd.readouterr().err
    assert harness.machine.checkpoint() == 0  # so the journal is not compacted
    disk.fails = False
    written: list[bytes] = []
    write = os.pwrite
    monkeypatch.setattr(os, "pwrite", lambda file, data, at: (written.append(data), write(file, data, at))[1])
    log = (tmp_path / "state.db-wal").read_bytes()
    assert harness.machine.checkpoint() == 3
    assert b"".join(written) == log
    assert is_file_complete(harness)
    harness.close()


def test_reader_of_an_old_state_delays_the_checkpoint(tmp_path: Path) -> None:
    harness = StateMachineHarness(tmp_path / "state.db")
    harness.run(MakeToy(name="top"))
    harness.reader.execute("BEGIN")
    assert harness.names() == ["top"]
    assert harness.machine.checkpoint() == 2  # the reader uses the newest state
    harness.run(MakeToy(name="kite"))
    harness.run(FillShelf(rows=400))
    assert harness.machine.checkpoint() == 0
    harness.run(MakeToy(name="ball"))
    harness.reader.execute("COMMIT")
    assert harness.machine.checkpoint() == 5
    assert is_file_complete(harness)
    harness.close()
