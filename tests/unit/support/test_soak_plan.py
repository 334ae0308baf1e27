"""Which tests `make test` leaves to `make soak`, and the order in which their files take turns."""

from pathlib import Path

import pytest

from tests.support import selection
from tests.support.soak.areas import areas_of
from tests.support.soak.plan import SoakFile, choose_paths, next_file, order_files
from tests.support.soak.results import RESULTS, Result, SoakError, read_results

ROOT = Path(__file__).parents[3]


def file(name, *, alone=False):
    return SoakFile(f"tests/e2e/test_{name}.py", ("target",), alone)


@pytest.mark.parametrize(
    ("test", "marks", "always", "soak"),
    [
        ("unit/test_a.py::test", "machine host", ["machine"], []),
        ("unit/test_a.py::test", "machine soak", [], ["machine"]),
        ("drivers/test_a.py::test[fake]", "machine", ["machine"], []),
        ("drivers/test_a.py::test[qemu]", "target host", [], ["target"]),
        ("integration/test_a.py::test", "machine", [], ["machine"]),
        ("e2e/test_listed.py::test", "target lab", ["target"], []),
        ("e2e/test_listed.py::test", "target lab soak", [], ["target"]),
        ("e2e/test_listed.py::test", "machine target lab", ["machine", "target"], []),
        ("integration/test_listed.py::test", "machine target", ["target"], ["machine"]),
        ("e2e/test_a.py::test", "machine target lab", [], ["machine", "target"]),
        ("e2e/test_a.py::test_listed[one]", "target lab", ["target"], []),
        ("e2e/test_a.py::test_listed[two]", "target lab soak", [], ["target"]),
        ("e2e/test_a.py::test[listed]", "target lab soak", ["target"], []),
    ],
)
def test_each_test_runs_in_each_of_its_systems_either_always_or_in_turn(monkeypatch, test, marks, always, soak):
    entries = (
        "e2e/test_listed.py",
        "integration/test_listed.py",
        "e2e/test_a.py::test_listed",
        "e2e/test_a.py::test[listed]",
    )
    monkeypatch.setattr(selection, "listed_tests", lambda: {f"tests/{entry}": "main" for entry in entries})
    case = (f"tests/{test}", set(marks.split()))
    assert [system for system in selection.SYSTEMS if selection.runs_always(*case, system)] == always
    assert [system for system in selection.SYSTEMS if selection.is_left_to_soak(*case, system)] == soak


def test_each_listed_file_exists():
    assert [entry for entry in selection.listed_tests() if not (ROOT / entry.partition("::")[0]).is_file()] == []


def test_files_without_a_pass_come_first_then_due_files_then_the_oldest_passes():
    passes = {
        "failed": (False, "2030-01-09"),
        "due_for_longer": (True, "2030-01-05"),
        "due": (True, "2030-01-06"),
        "oldest": (True, "2030-01-01"),
        "newest": (True, "2030-01-07"),
    }
    results = {file(name).path: Result("aa", passed, 1, day) for name, (passed, day) in passes.items()}
    expected = [file(name) for name in ("failed", "new", *list(passes)[1:])]
    assert order_files(reversed(expected), results, lambda path: "due" in path) == expected


def test_file_that_needs_an_idle_machine_runs_beside_no_other():
    alone, other = file("alone", alone=True), file("other")
    assert next_file([alone, other], [], {}, 1000, 4) == alone
    assert next_file([alone, other], [file("running")], {}, 1000, 4) is None
    assert next_file([other], [alone], {}, 1000, 4) is None
    assert next_file([other], [file("running")], {}, 1000, 4) == other


@pytest.mark.parametrize(
    ("system", "processor_seconds", "side_by_side"),
    [("machine", None, 2), ("machine", 105, 2), ("machine", 190, 1), ("machine", 50, 4), ("target", 50, 2)],
)
def test_only_as_many_files_run_as_two_cores_can_carry(system, processor_seconds, side_by_side):
    waiting = SoakFile("tests/e2e/test_a.py", (system,))
    results = {waiting.path: Result("aa", True, 100, "2030-01-01", processor_seconds)}
    running = []
    while following := next_file([waiting], running, results, 1000, cores=2):
        running.append(following)
    assert len(running) == side_by_side


def test_only_takes_areas_and_paths():
    paths = ["tests/drivers/test_dhcp.py", "tests/e2e/test_exports.py", "tests/e2e/test_vm_backups.py"]
    assert choose_paths(paths, "") == paths
    assert choose_paths(paths, "network, ./tests/e2e/test_vm") == [paths[0], paths[2]]


def test_damaged_line_of_the_results_is_named(tmp_path):
    (tmp_path / "results").write_text("tests/test_a.py\tabc\tpassed\t3\t2030-01-02T03:04Z\r\n<<<<<<< HEAD\n")
    with pytest.raises(SoakError, match=r"line 2 .* is not a result: '<<<<<<< HEAD'"):
        read_results(tmp_path / "results")


def test_each_file_with_a_result_belongs_to_an_area():
    assert [path for path in read_results(ROOT / RESULTS) if not areas_of(path)] == []
