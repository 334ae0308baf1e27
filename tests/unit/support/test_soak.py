"""`make soak` with the real git and pytest, in a repository that has a few small tests."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.lab.namespaces import start_ticks, wait_until
from tests.support.selection import LIST
from tests.support.soak.changed import write_concerned_files
from tests.support.soak.records import RECORDS, read_records
from tests.support.soak.results import RESULTS, Result, read_results, write_results
from tests.unit.support.soak_samples import ENDLESS, FAILING, HEAD, PASSING, PRODUCT, SKIPPED, USERS

ROOT = Path(__file__).parents[3]
COMMAND = (sys.executable, "-m", "tests.support.soak")


class Repository:
    def __init__(self, directory):
        self.root, self.notes = directory / "repository", directory
        shutil.copytree(ROOT / "tests/support/soak", self.root / "tests/support/soak")
        (self.root / "tests/support/lab").mkdir()
        for name in ("pyproject.toml", ".gitignore", "tests/conftest.py", "tests/support/selection.py"):
            shutil.copy(ROOT / name, self.root / name)
        shutil.copy(ROOT / "tests/support/lab/machine.py", self.root / "tests/support/lab")
        for plugin in ("node_cluster", "failed_logs"):
            (self.root / f"tests/support/{plugin}.py").touch()
        (self.root / LIST).write_text('[guards]\nlost-data = ["tests/test_e.py::test_it"]\n[main]\n')
        (self.root / "girginosvm").mkdir()
        (self.root / "girginosvm/__init__.py").touch()
        self.environment = {"PATH": os.environ["PATH"], "NOTES": str(self.notes)}
        self.git("init")

    def git(self, *arguments):
        command = ["git", "-c", "user.name=test", "-c", "user.email=test@example.org", *arguments]
        return subprocess.run(command, cwd=self.root, check=True, capture_output=True, text=True).stdout.strip()

    def write(self, files):
        for name, text in files.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)

    def commit(self, **tests):
        for name, text in tests.items():
            (self.root / f"tests/test_{name}.py").write_text(HEAD + text)
        self.git("add", ".")
        self.git("commit", "-m", "Change")
        return self.git("rev-parse", "--short=8", "HEAD")

    def soak(self, *options):
        command = [*COMMAND, *options]
        return subprocess.run(command, cwd=self.root, env=self.environment, capture_output=True, text=True, check=False)

    def results(self):
        return {Path(path).stem[5:]: result for path, result in read_results(self.root / RESULTS).items()}


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def test_run_goes_on_after_failures_and_records_each_file_for_its_commit(repository):
    unfinished = {"f": "pytest.importorskip('missing_module')", "g": PASSING.replace("assert True", "os._exit(0)")}
    leaving = PASSING + "    (NOTES / 'pid').write_text(str(os.spawnlp(os.P_NOWAIT, 'sleep', 'sleep', '120')))\n"
    commit = repository.commit(a=FAILING, b="import missing_module", c=SKIPPED, d=leaving, e=FAILING, **unfinished)
    before = Result("0" * 8, True, 1, "2020-01-02T03:04Z")
    write_results(repository.root / RESULTS, {"tests/test_a.py": before, "tests/test_deleted.py": before})
    (repository.root / "tests/test_d.py").write_text(HEAD + FAILING)
    done = repository.soak("--jobs", "2")
    results = repository.results()
    assert {name: (result.commit, result.has_passed) for name, result in results.items()} == {
        name: (commit, name == "d") for name in "abcdfg"
    }
    assert (results["a"].last_pass, results["b"].last_pass) == (before.last_pass, "never")
    assert results["d"].last_pass > before.last_pass
    assert list(read_records(repository.root / RECORDS)) == ["tests/test_d.py"]
    assert f"Testing commit {commit}, without your other changes" in done.stdout
    assert "failed: tests/test_a.py::test_it E       assert 1 == 2" in done.stdout
    assert (done.returncode, done.stdout.splitlines()[-1]) == (1, "1 passed, 5 failed")
    assert "No module named 'missing_module'" in done.stdout
    wait_until(lambda: not start_ticks(int((repository.notes / "pid").read_text())), 30, "the end of a left process")


def test_file_is_due_after_a_change_of_what_it_or_its_processes_have_used(repository):
    repository.write(PRODUCT)
    repository.commit(**USERS)
    assert repository.soak("--only", "tests/test_first.py,tests/test_second.py").returncode == 0

    records = read_records(repository.root / RECORDS)
    used = {Path(file).stem: {path for path in each.expand() if path in PRODUCT} for file, each in records.items()}
    assert used == {
        "test_first": {"girginosvm/called.py", "girginosvm/in_killed_process.py", "assets/page.txt"},
        "test_second": {"girginosvm/other.py"},
    }
    assert repository.soak("--due", "girginosvm/called.py").stdout.split() == [
        "tests/test_first.py",
        "tests/test_without_record.py",
    ]
    repository.write({"girginosvm/other.py": PRODUCT["girginosvm/other.py"] + "\n"})
    repository.commit()
    assert "2 of 3 files are due" in repository.soak("--minutes", "0").stdout


def test_record_of_the_quick_tests_serves_a_change_but_not_make_soak(repository):
    repository.write(PRODUCT)
    quick = "def test_quick():\n    from girginosvm import other\n    assert other.work()\n"
    repository.commit(mixed=PASSING + quick, quick="def test_it():\n    assert True\n")
    assert repository.soak("--quick", "--jobs", "2").stdout.splitlines()[-1] == "2 passed, 0 failed"
    assert repository.results() == {}
    repository.commit()

    repository.write({"girginosvm/other.py": "def work():\n    return False\n"})
    write_concerned_files(repository.root, "1", repository.notes / "files")
    assert (repository.notes / "files").read_text() == "tests/test_mixed.py\n"
    assert repository.soak("--due", "girginosvm/called.py").stdout == "tests/test_mixed.py\n"


@pytest.mark.host
def test_result_has_the_processor_time_of_a_process_that_ends_with_its_namespace(repository):
    busy = "import time\nwhile time.process_time() < 3: pass\nprint(flush=True)\ntime.sleep(120)"
    host = ["unshare", "--pid", "--fork", "--kill-child", sys.executable, "-c", busy]
    body = (
        f"    with subprocess.Popen({host}, stdout=-1) as host:\n        host.stdout.readline()\n        host.kill()\n"
    )
    repository.commit(a=PASSING + body)
    assert repository.soak().returncode == 0
    assert repository.results()["a"].processor_seconds >= 3


def test_run_keeps_to_its_area_and_its_time(repository):
    commit = repository.commit(backup=PASSING, long_backup=PASSING, network=PASSING)
    short, long = (Result(commit, False, seconds, "never") for seconds in (1, 3600))
    before = {"backup": short, "long_backup": long, "network": short}
    write_results(repository.root / RESULTS, {f"tests/test_{name}.py": result for name, result in before.items()})
    done = repository.soak("--only", "Backup", "--minutes", "10")
    assert [name for name, result in repository.results().items() if result != before[name]] == ["backup"]
    assert "failing: tests/test_long_backup.py, last pass never\n1 of 2 files have passed" in done.stdout
    assert ("1 of the files did not fit into the time" in done.stdout, done.returncode) == (True, 0)


def test_interruption_removes_what_a_test_has_made_and_records_no_result_for_it(repository):
    repository.commit(a=PASSING, b=ENDLESS)
    with subprocess.Popen(COMMAND, cwd=repository.root, env=repository.environment) as process:
        try:
            wait_until((repository.notes / "disk").exists, 90, "the test to begin")
            second = repository.soak()
        finally:
            process.send_signal(signal.SIGTERM)
    assert (second.returncode, "it already runs" in second.stderr) == (2, True)
    assert (process.returncode, list(repository.results())) == (130, ["a"])
    assert not (repository.notes / "disk").exists()


@pytest.mark.parametrize(
    "guard",
    [PASSING.replace("test_it", "test_renamed"), "@pytest.mark.parametrize('n', [1])\n" + PASSING.replace("()", "(n)")],
    ids=["renamed", "only-soak-cases"],
)
def test_listed_guard_that_would_not_run_fails_the_run(repository, guard):
    repository.commit(e=guard)
    command = [sys.executable, "-m", "pytest", "-m", "always"]
    done = subprocess.run(command, cwd=repository.root, env=repository.environment, capture_output=True, check=False)
    assert done.returncode == pytest.ExitCode.INTERRUPTED
    assert b"select no test; a `soak` case needs its full ID: ['tests/test_e.py::test_it']" in done.stdout


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (("--minutes", "1h"), "MINUTES=1h is not a whole number"),
        (("--only", "bakup"), "ONLY=bakup is neither"),
        (("--due", "girginosvm/mising.py"), "girginosvm/mising.py is not a file or folder of this repository"),
    ],
)
def test_wrong_option_is_refused_with_its_cause(repository, options, message):
    repository.commit(a=PASSING)
    done = repository.soak(*options)
    assert (done.returncode, message in done.stderr, repository.results()) == (2, True, {})
