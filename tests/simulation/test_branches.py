"""A branch runs as its case would run alone, and each branch that fails is named."""

import asyncio
import os
import signal

import pytest

from tests.simulation.branches import LIMIT_S, Branches, FailedBranches
from tests.simulation.walk.sequences import run_sequence
from tests.simulation.walk.test_work_in_progress import INTERRUPTIONS
from tests.simulation.walk.work_in_progress import WORK


def run_cases(directory, cases, finish):
    """Run ``finish(case)`` in the branches of a simulation that does nothing else."""

    async def simulate():
        finish(branches.split(directory))

    directory.mkdir(exist_ok=True)
    with Branches(cases) as branches:
        asyncio.run(simulate())


def fail_if_odd(number):
    if number % 2:
        raise KeyError(f"odd {number}")


def test_branches_have_the_histories_of_single_runs(tmp_path):
    work, names = WORK["migration that copies"], ["its node is lost and returns", "its VM is deleted"]

    def record(way, cases):
        async def sequence(run):
            await work.begin(run)
            name = branches.split(run.world.directory)
            await INTERRUPTIONS[name](run, work)
            await run.settle()
            entries = [entry.timestamp_ms for entry in run.cluster.engine.log]
            (tmp_path / f"{way} {name}").write_text(repr((run.history, entries)))

        with Branches(cases) as branches:
            run_sequence(sequence, settles=False)

    record("forked", names)
    for name in names:
        record("single", [name])
    forked, single = ([(tmp_path / f"{way} {name}").read_text() for name in names] for way in ("forked", "single"))
    assert forked == single
    assert forked[0] != forked[1]


def test_each_branch_finds_the_files_of_the_beginning(tmp_path):
    files = tmp_path / "files"
    files.mkdir()
    (files / "old").write_text("beginning")

    def finish(case):
        assert {file.name: file.read_text() for file in files.iterdir()} == {"old": "beginning"}
        (files / "old").write_text(case)
        (files / "old").rename(files / case)
        (tmp_path / case).touch()

    run_cases(files, "abc", finish)
    assert sorted(file.name for file in tmp_path.iterdir()) == ["a", "b", "c", "files"]


def test_sparse_file_keeps_its_data_and_its_holes(tmp_path):
    disk, size = tmp_path / "files/disk", 32 << 20
    disk.parent.mkdir()
    with disk.open("wb") as file:
        file.seek(size // 2)
        file.write(b"marker")
        file.truncate(size)

    def finish(case):
        assert disk.stat().st_blocks * 512 < size // 4
        assert disk.read_bytes() == bytes(size // 2) + b"marker" + bytes(size // 2 - 6)
        with disk.open("r+b") as file:
            for offset in (0, size // 2, size):
                file.seek(offset)
                file.write(case.encode())

    run_cases(disk.parent, "ab", finish)


@pytest.mark.parametrize(("cases", "failed"), [((1, 2, 3, 4), ["1", "3"]), ((2, 3), ["3"])])
def test_each_failed_branch_is_named_with_its_traceback_and_command(tmp_path, request, cases, failed):
    with pytest.raises(FailedBranches) as failure:
        run_cases(tmp_path / "files", cases, fail_if_odd)
    summary, *parts = str(failure.value).split("\n--- to repeat: ")
    assert summary == f"these branches have failed: {failed}"
    for name, part in zip(failed, parts, strict=True):
        assert part.startswith(f"BRANCH={name} .venv/bin/python -m pytest '{request.node.nodeid}'\nTraceback")
        assert "in fail_if_odd" in part
        assert part.endswith(f"KeyError: 'odd {name}'\n")


def test_branch_that_hangs_fails_and_shows_where(tmp_path):
    def hang(case):
        if case == "hangs":
            assert 0 < signal.alarm(0) <= LIMIT_S
            os.kill(os.getpid(), signal.SIGALRM)  # as the limit does

    with pytest.raises(FailedBranches, match=r"(?s)\['hangs'\].*ended by SIGALRM.* in hang\n"):
        run_cases(tmp_path / "files", ["hangs", "ends"], hang)


def test_branch_that_never_begins_fails():
    with pytest.raises(AssertionError, match=r"ended before the branches \['a', 'b'\]"), Branches("ab"):
        pass


def test_branch_variable_runs_one_branch_whose_exception_passes_unchanged(tmp_path, monkeypatch):
    monkeypatch.setenv("BRANCH", "2")
    run_cases(tmp_path / "files", (1, 2, 3), fail_if_odd)
    monkeypatch.setenv("BRANCH", "1")
    with pytest.raises(KeyError, match="odd 1"):
        run_cases(tmp_path / "files", (1, 2, 3), fail_if_odd)


def test_unknown_branch_is_refused(monkeypatch):
    monkeypatch.setenv("BRANCH", "c")
    with pytest.raises(ValueError, match=r"BRANCH=c: this test has only the branches \['a-1', 'b-2'\]"):
        Branches([("a", 1), ("b", 2)])
