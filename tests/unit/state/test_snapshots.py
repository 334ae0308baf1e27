"""Snapshots of the database: created during writes, installed into an open database, also if the process is killed."""

from __future__ import annotations

import errno
import itertools
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import apsw
import pytest

from girginosvm.core.action import Command, action
from girginosvm.core.log_entries import AppliedPosition, ApplyHalted, SnapshotRejected
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Feature, Registry
from girginosvm.state import snapshot
from girginosvm.state import sqlite as dbs
from girginosvm.state.fingerprint import fingerprint
from girginosvm.state.state_machine import SqliteStateMachine
from girginosvm.state.tx import Tx
from tests.support import sample_feature
from tests.support.sample_feature import FillShelf, MakeToy
from tests.support.sample_state_machine import StateMachineHarness, value

REPOSITORY = Path(__file__).parents[3]


@pytest.fixture
def source(tmp_path: Path) -> StateMachineHarness:
    """A database with some megabytes in it."""
    harness = StateMachineHarness(tmp_path / "source.db")
    harness.run(MakeToy(name="theirs"))
    for _ in range(4):
        harness.run(FillShelf(rows=1200))
    return harness


def test_snapshot_is_one_file_with_the_state_after_one_entry(source: StateMachineHarness, tmp_path: Path) -> None:
    path = tmp_path / "copy.db"
    position = source.machine.snapshot(path)
    assert position == AppliedPosition(source.machine.applied_index(), 1, source.machine.last_timestamp_ms())
    assert [file.name for file in tmp_path.iterdir() if file.name.startswith("copy")] == ["copy.db"]
    copy = snapshot.open_snapshot(path)
    assert fingerprint(copy) == source.fingerprint()
    copy.close()


def test_snapshot_during_apply_is_consistent(source: StateMachineHarness, tmp_path: Path) -> None:
    states = {source.machine.applied_index(): source.fingerprint().digest}
    done = threading.Event()
    positions: list[AppliedPosition] = []

    def create_snapshots() -> None:
        for number in range(5):
            positions.append(source.machine.snapshot(tmp_path / f"{number}.db"))
        done.set()

    thread = threading.Thread(target=create_snapshots)
    thread.start()
    for number in itertools.count():
        if done.is_set():
            break
        source.run(MakeToy(name=f"toy {number}"))
        states[source.machine.applied_index()] = source.fingerprint().digest
    thread.join()
    for number, position in enumerate(positions):
        copy = snapshot.open_snapshot(tmp_path / f"{number}.db")
        assert fingerprint(copy).digest == states[position.index]
        copy.close()
    assert len(states) > 2


def test_snapshot_is_installed_while_a_reader_is_open(source: StateMachineHarness, tmp_path: Path) -> None:
    harness = StateMachineHarness(tmp_path / "target.db")
    harness.run(MakeToy(name="ours"))
    reading = dbs.open_reader(harness.path)
    reading.execute("BEGIN")
    assert dbs.fetch_all(reading, "SELECT name FROM toy") == [{"name": "ours"}]
    position = source.machine.snapshot(tmp_path / "copy.db")
    assert harness.machine.install(tmp_path / "copy.db") == position
    assert dbs.fetch_all(reading, "SELECT name FROM toy") == [
        {"name": "ours"}
    ]  # its transaction still sees the old state
    reading.execute("COMMIT")
    assert dbs.fetch_all(reading, "SELECT name FROM toy") == [{"name": "theirs"}]
    assert (harness.machine.applied_index(), harness.machine.last_timestamp_ms()) == (position.index, position.at_ms)
    assert harness.fingerprint() == source.fingerprint()
    harness.at_ms = source.at_ms
    harness._id_count = source._id_count = 100
    harness.run(MakeToy(name="next"))
    source.run(MakeToy(name="next"))
    assert harness.fingerprint() == source.fingerprint()  # both continue with the same state
    reading.close()


def test_install_replaces_a_larger_database(source: StateMachineHarness, tmp_path: Path) -> None:
    """The database shrinks to the size of the snapshot."""
    harness = StateMachineHarness(tmp_path / "target.db")
    harness.run(FillShelf(rows=1200, width=8000))
    small = StateMachineHarness(tmp_path / "small.db")
    for number in range(5):
        small.run(MakeToy(name=f"{number}"))
    small.machine.snapshot(tmp_path / "copy.db")
    harness.machine.install(tmp_path / "copy.db")
    assert harness.fingerprint() == small.fingerprint()
    assert harness.machine.checkpoint() == small.machine.applied_index()


@pytest.mark.parametrize("defect", ["garbage", "flipped", "other cluster", "older", "no state"])
def test_unusable_snapshot_is_rejected_and_changes_nothing(
    source: StateMachineHarness, tmp_path: Path, defect: str
) -> None:
    path = tmp_path / "copy.db"
    source.machine.snapshot(path)
    harness = StateMachineHarness(tmp_path / "target.db")
    harness.run(MakeToy(name="ours"))
    match defect:
        case "garbage":
            path.write_bytes(b"no database at all" * 1000)
        case "flipped":
            data = bytearray(path.read_bytes())
            data[4096 * 3 : 4096 * 3 + 64] = bytes(range(64))
            path.write_bytes(data)
        case "other cluster":
            path.unlink()
            other = SqliteStateMachine(tmp_path / "other.db", Registry(()), Logger(), incarnation="another")
            other.snapshot(path)
        case "older":
            for number in range(50):
                harness.run(MakeToy(name=f"{number}"))
        case "no state":
            path.unlink()
            apsw.Connection(str(path)).execute("CREATE TABLE t (x)")
    before = harness.fingerprint()
    with pytest.raises(SnapshotRejected):
        harness.machine.install(path)
    assert harness.fingerprint() == before
    harness.run(MakeToy(name="goes on"))


def raise_disk_full(*_: object) -> None:
    raise OSError(errno.ENOSPC, "80 GiB of free space are needed")


def test_snapshot_is_not_created_without_enough_free_space(
    source: StateMachineHarness, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    required: list[int] = []
    monkeypatch.setattr(snapshot, "require_space", lambda folder, size: required.append(size))
    source.machine.snapshot(tmp_path / "copy.db")
    assert required == [(tmp_path / "copy.db").stat().st_size]
    monkeypatch.setattr(snapshot, "require_space", raise_disk_full)
    with pytest.raises(OSError, match="80 GiB of free space are needed"):
        source.machine.snapshot(tmp_path / "second.db")
    assert not (tmp_path / "second.db").exists()


def test_full_disk_during_an_install_rejects_the_snapshot(
    source: StateMachineHarness, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "copy.db"
    source.machine.snapshot(path)
    harness = StateMachineHarness(tmp_path / "target.db")
    harness.run(MakeToy(name="ours"))
    before = harness.fingerprint()
    monkeypatch.setattr("girginosvm.state.state_machine.require_space", raise_disk_full)
    with pytest.raises(SnapshotRejected, match="80 GiB of free space are needed"):
        harness.machine.install(path)
    monkeypatch.undo()
    (pages,) = harness.machine._db.execute("pragma page_count").fetchone()
    harness.machine._db.execute(f"pragma max_page_count={pages + 20}")  # as if the disk were full
    with pytest.raises(SnapshotRejected, match="disk of the database is full"):
        harness.machine.install(path)
    assert (tmp_path / "target.db-wal").stat().st_size == 0
    assert harness.fingerprint() == before
    harness.run(MakeToy(name="goes on"))
    harness.machine._db.execute("pragma max_page_count=1000000")
    for _ in range(6):
        source.run(MakeToy(name="x"))
    assert harness.machine.install(path).index == source.machine.applied_index() - 6


class StartNewIncarnation(Command, frozen=True, kw_only=True):
    """As after the recovery of a cluster."""

    def apply(self, tx: Tx) -> str:
        return tx.start_new_incarnation()


action("POST /v1/anew", permission="toy.report", summary="Begin anew")(StartNewIncarnation)


def test_snapshot_of_a_recovered_cluster_can_be_installed(tmp_path: Path) -> None:
    registry = Registry((*sample_feature.REGISTRY.features, Feature(name="anew", actions=(StartNewIncarnation,))))
    survivor, newcomer = (
        StateMachineHarness(tmp_path / "source.db", registry),
        StateMachineHarness(tmp_path / "target.db"),
    )
    first, second = (value(survivor.run(StartNewIncarnation())) for _ in range(2))
    assert [incarnation.partition("-r")[0] for incarnation in (first, second)] == ["harness", "harness"]
    assert len({first, second, "harness"}) == 3
    survivor.machine.snapshot(tmp_path / "copy.db")
    newcomer.machine.install(tmp_path / "copy.db")
    assert newcomer.fingerprint() == survivor.fingerprint()
    assert newcomer.rows("SELECT incarnation FROM machine_state") == [{"incarnation": second}]


def test_snapshot_of_a_newer_release_halts(source: StateMachineHarness, tmp_path: Path) -> None:
    source.machine.snapshot(tmp_path / "copy.db")
    older = SqliteStateMachine(tmp_path / "target.db", Registry(()), Logger(), incarnation="harness")
    with pytest.raises(ApplyHalted, match=r"newer release: migrations toy\.1.*upgrade this node"):
        older.install(tmp_path / "copy.db")
    assert older.applied_index() == 0


CHILD = """
import sys
from pathlib import Path
from girginosvm.core import failpoints
from girginosvm.core.logger import Logger
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support import sample_feature
failpoints.enable_failpoints("raft")
machine = SqliteStateMachine(Path(sys.argv[1]), sample_feature.REGISTRY, Logger(), incarnation="harness")
machine.install(Path(sys.argv[2]))
failpoints.failpoint("end")
"""


@pytest.mark.parametrize(("point", "is_installed"), [("machine.install:pages#1", False), ("end", True)])
def test_kill_during_an_install_leaves_the_old_or_the_new_state(
    source: StateMachineHarness, tmp_path: Path, point: str, is_installed: bool
) -> None:
    source.machine.snapshot(tmp_path / "copy.db")
    harness = StateMachineHarness(tmp_path / "target.db")
    harness.run(MakeToy(name="ours"))
    before = harness.fingerprint()
    harness.close()
    child = subprocess.run(
        [sys.executable, "-c", CHILD, str(tmp_path / "target.db"), str(tmp_path / "copy.db")],
        timeout=30,
        check=False,
        env={**os.environ, "PYTHONPATH": str(REPOSITORY), "GIRGINOSVM_POINTS_KILL": f"raft/{point}"},
        capture_output=True,
        text=True,
    )
    assert child.returncode == -signal.SIGKILL, child.stderr
    after = StateMachineHarness(tmp_path / "target.db")
    assert after.fingerprint() == (source.fingerprint() if is_installed else before)
    if not is_installed:
        after.machine.install(tmp_path / "copy.db")
    assert after.fingerprint() == source.fingerprint()
