"""Checkpoints in a thread: entries are applied meanwhile, and neither a failed flush nor a power loss does damage."""

from __future__ import annotations

import errno
import os
import random
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import apsw
import pytest

from girginosvm.state import checkpoints
from tests.support.sample_feature import FillShelf
from tests.support.sample_state_machine import StateMachineHarness

CHECKPOINT_PAGES, PORTION_PAGES, PAGE_BYTES = 200, 25, 4096
TIMEOUT_S = 60
DATABASE, WAL = "state.db", "state.db-wal"


class _File(apsw.VFSFile):
    def __init__(self, disk: Disk, name: apsw.URIFilename | str, flags: list[int]) -> None:
        self._disk, self._name = disk, Path(name if isinstance(name, str) else name.filename()).name
        super().__init__("unix", name, flags)

    def xWrite(self, data: bytes, offset: int) -> None:
        super().xWrite(data, offset)
        self._disk.record_write(self._name, offset, bytes(data))

    def xSync(self, flags: int) -> None:
        try:
            self._disk.flush(self._name)
        except OSError as error:
            raise apsw.IOError(str(error)) from error


class Disk(apsw.VFS):
    """Knows what is durable. As in Linux, a flush that fails forgets the writes, which can still be read.

    The thread's flushes of the write-ahead log wait for `gate`, so a test decides what is committed during a portion.
    """

    def __init__(self) -> None:
        self.durable = {DATABASE: bytearray(), WAL: bytearray()}
        self.unflushed: dict[str, list[tuple[int, bytes]]] = {DATABASE: [], WAL: []}
        self.failing_file = ""
        self.gate = threading.Event()
        self.at_gate = threading.Event()
        self._lock = threading.Lock()
        super().__init__("recording", "unix", makedefault=True)

    def xOpen(self, name: apsw.URIFilename | str, flags: list[int]) -> apsw.VFSFile:
        if flags[0] & (apsw.SQLITE_OPEN_MAIN_DB | apsw.SQLITE_OPEN_WAL):
            return _File(self, name, flags)
        return apsw.VFSFile("unix", name, flags)

    def record_write(self, name: str, offset: int, data: bytes) -> None:
        with self._lock:
            self.unflushed[name].append((offset, data))

    def flush(self, name: str) -> None:
        with self._lock:
            writes, self.unflushed[name] = self.unflushed[name], []
            if name == self.failing_file:
                raise OSError(errno.EIO, "Input/output error")
            _write(self.durable[name], writes)
        if name == WAL and threading.current_thread().name.startswith("checkpoint"):
            self.at_gate.set()
            assert self.gate.wait(TIMEOUT_S)

    def index_after_power_loss(self, folder: Path, rng: random.Random) -> int:
        """Check the database that has the durable writes and some others, and return its last entry."""
        folder.mkdir()
        with self._lock:
            for name, durable in self.durable.items():
                content = bytearray(durable)
                _write(content, [write for write in self.unflushed[name] if rng.random() < 0.5])
                (folder / name).write_bytes(content)
        db = apsw.Connection(str(folder / DATABASE), vfs="unix")
        try:
            assert db.execute("pragma integrity_check").get == "ok"
            return db.execute("SELECT applied_index FROM machine_state").get
        finally:
            db.close()


def _write(content: bytearray, writes: list[tuple[int, bytes]]) -> None:
    for offset, data in writes:
        content.extend(bytes(max(0, offset - len(content))))
        content[offset : offset + len(data)] = data


@pytest.fixture
def disk(monkeypatch: pytest.MonkeyPatch) -> Iterator[Disk]:
    monkeypatch.setattr(checkpoints, "_CHECKPOINT_PAGES", CHECKPOINT_PAGES)
    monkeypatch.setattr(checkpoints, "_PORTION_PAGES", PORTION_PAGES)
    before, disk, pwrite = apsw.vfs_details()[0]["zName"], Disk(), os.pwrite

    def name_of(file: int) -> str:
        return Path(f"/proc/self/fd/{file}").readlink().name

    def record_pwrite(file: int, data: bytes, offset: int) -> int:
        disk.record_write(name_of(file), offset, data)
        return pwrite(file, data, offset)

    monkeypatch.setattr(os, "pwrite", record_pwrite)
    monkeypatch.setattr(os, "fdatasync", lambda file: disk.flush(name_of(file)))
    yield disk
    disk.unregister()
    apsw.set_default_vfs(before)


@pytest.fixture
def harness(tmp_path: Path, disk: Disk) -> Iterator[StateMachineHarness]:
    harness = StateMachineHarness(tmp_path / DATABASE, checkpoint_thread=True)
    assert harness.machine.checkpoint() == 1
    yield harness
    disk.gate.set()
    harness.close()


def begin_portion(harness: StateMachineHarness, disk: Disk) -> None:
    """Apply entries until the thread has begun a portion, and one more: so the portion cannot be complete."""
    disk.gate.clear()
    disk.at_gate.clear()
    harness.run(FillShelf(rows=1))
    while harness.machine._checkpoints._portion is None:
        harness.run(FillShelf(rows=10))
    assert disk.at_gate.wait(TIMEOUT_S)
    harness.run(FillShelf(rows=1))


def end_portion(harness: StateMachineHarness, disk: Disk) -> None:
    disk.gate.set()
    if portion := harness.machine._checkpoints._portion:
        assert not wait([portion], TIMEOUT_S).not_done


def wal_pages(harness: StateMachineHarness) -> int:
    return harness.path.with_name(WAL).stat().st_size // PAGE_BYTES


def test_steady_load_keeps_the_log_short_and_survives_power_losses(
    harness: StateMachineHarness, disk: Disk, tmp_path: Path
) -> None:
    rng = random.Random(1)
    for number in range(25):
        begin_portion(harness, disk)
        flushed_index = harness.machine.applied_index() - 1
        assert disk.index_after_power_loss(tmp_path / f"during{number}", rng) >= flushed_index
        end_portion(harness, disk)
        assert disk.unflushed[DATABASE] == []
        assert disk.index_after_power_loss(tmp_path / f"after{number}", rng) >= flushed_index
    assert CHECKPOINT_PAGES <= wal_pages(harness) < CHECKPOINT_PAGES + 3 * PORTION_PAGES
    assert harness.machine.checkpoint() == disk.index_after_power_loss(tmp_path / "end", rng) == len(harness.log)


def test_writer_waits_for_a_slow_disk_before_the_log_grows_without_limit(
    harness: StateMachineHarness, disk: Disk
) -> None:
    begin_portion(harness, disk)
    with ThreadPoolExecutor(1) as writer:
        entries = writer.submit(lambda: [harness.run(FillShelf(rows=40)) for _ in range(60)])
        assert wait([entries], 1).not_done
        disk.gate.set()
    entries.result()
    assert wal_pages(harness) < 2 * CHECKPOINT_PAGES + 4 * PORTION_PAGES


def test_log_is_reused_after_a_long_reader(harness: StateMachineHarness, disk: Disk) -> None:
    disk.gate.set()
    harness.run(FillShelf(rows=1))
    harness.reader.execute("BEGIN")
    before = harness.rows("SELECT * FROM shelf")
    while wal_pages(harness) < 3 * CHECKPOINT_PAGES:
        harness.run(FillShelf(rows=40))
    assert harness.rows("SELECT * FROM shelf") == before
    harness.reader.execute("COMMIT")
    assert (harness.path.stat().st_size // PAGE_BYTES) < CHECKPOINT_PAGES
    for _ in range(60):
        harness.run(FillShelf(rows=40))
        end_portion(harness, disk)
    assert wal_pages(harness) < 3 * CHECKPOINT_PAGES + 4 * PORTION_PAGES


@pytest.mark.parametrize("file", [DATABASE, WAL])
@pytest.mark.parametrize("restarts", [False, True])
def test_failed_flush_of_a_portion_is_made_up_for(
    harness: StateMachineHarness,
    disk: Disk,
    tmp_path: Path,
    file: str,
    restarts: bool,
    capfd: pytest.CaptureFixture[str],
) -> None:
    """SQLite counts the pages of an incomplete checkpoint as copied, although it has not flushed them."""
    begin_portion(harness, disk)
    disk.failing_file = file
    end_portion(harness, disk)
    for _ in range(3):
        harness.run(FillShelf(rows=100))
        end_portion(harness, disk)
    assert harness.machine.checkpoint() == 0
    assert "checkpoint.failed" in capfd.readouterr().err
    disk.failing_file = ""
    if restarts:
        assert harness.rows("SELECT 1 FROM shelf")  # the open reader keeps SQLite's count of copied pages
        harness.machine.close()
        restarted = StateMachineHarness(harness.path, checkpoint_thread=True)
        harness.machine = restarted.machine
        restarted.reader.close()
    index = harness.machine.checkpoint()
    assert index == len(harness.log)
    assert disk.durable[DATABASE] == harness.path.read_bytes()
    harness.run(FillShelf(rows=1))  # begins a new write-ahead log
    assert disk.index_after_power_loss(tmp_path / "lost", random.Random(1)) >= index


def test_closing_after_a_failed_flush_keeps_the_log(harness: StateMachineHarness, disk: Disk, tmp_path: Path) -> None:
    begin_portion(harness, disk)
    disk.failing_file = DATABASE
    end_portion(harness, disk)
    disk.failing_file = ""
    harness.close()
    assert harness.path.with_name(WAL).exists()
