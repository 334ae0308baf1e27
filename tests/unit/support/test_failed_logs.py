"""A failed test leaves the logs of its hosts."""

import os
import shutil
import subprocess
import sys
import threading
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support import failed_logs, host_logs
from tests.support.host_logs import HostLogs, files, last_lines

REPOSITORY = Path(__file__).parents[3]
FAILING = ("after_removal", "real_node", "setup", "shared", "teardown", "unstable")


class Run(NamedTuple):
    """The directory with the kept logs, and the output of pytest."""

    directory: Path
    output: str

    def logs(self, test: str) -> dict[str, str]:
        folder = self.directory / f"sample.py-test_{test}"
        return {str(path.relative_to(folder)): path.read_text() for path in folder.glob("*/**/*") if path.is_file()}


def run_sample(checkout: Path, *options: str, **variables: str) -> str:
    shutil.copy(Path(__file__).with_name("failing_sample.py"), checkout / "sample.py")
    environment = {name: value for name, value in os.environ.items() if name != "FAILED_LOGS"}
    environment |= {"PYTHONPATH": str(REPOSITORY), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables}
    command = [sys.executable, "-m", "pytest", "-p", "tests.support.failed_logs", "--rootdir=.", "sample.py", *options]
    done = subprocess.run(command, cwd=checkout, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == pytest.ExitCode.TESTS_FAILED, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def run(tmp_path_factory: pytest.TempPathFactory) -> Run:
    checkout = tmp_path_factory.mktemp("checkout")
    return Run(checkout / ".cache/failed-logs", run_sample(checkout, f"--basetemp={tmp_path_factory.mktemp('t')}"))


def test_only_failed_tests_leave_logs_and_the_output_names_them(run: Run) -> None:
    folders = sorted(run.directory.iterdir())
    assert [folder.name for folder in folders] == [f"sample.py-test_{name}" for name in FAILING]
    for folder in folders:
        assert f"The logs of all hosts are in {folder}\n" in run.output
    assert "h1/host.log:\n    h1 has started\n" in run.output
    assert "RuntimeError: in the set-up" in (run.directory / "sample.py-test_setup/pytest-report.txt").read_text()


def test_log_of_a_killed_and_removed_node_is_kept(run: Run) -> None:
    assert list(run.logs("real_node")) == ["n1/log"]
    assert '"agent.up"' in run.logs("real_node")["n1/log"]


@pytest.mark.parametrize("test", ["setup", "unstable", "teardown"])
def test_logs_are_kept_after_a_failure_in_each_phase(run: Run, test: str) -> None:
    assert run.logs(test) == {"h1/host.log": "h1 has started\n"}


def test_hosts_that_were_removed_before_the_failure_are_kept_apart(run: Run) -> None:
    assert run.logs("after_removal") == {"h1/host.log": "h1 has started\n", "h1-2/host.log": "h1 has started\n"}


def test_running_and_removed_hosts_of_a_module_are_kept_for_a_later_test(run: Run) -> None:
    expected = {"shared/host.log": "written by an earlier test\n", "lost/host.log": "lost has started\n"}
    assert run.logs("shared") == expected


def test_repetition_in_a_worker_process_adds_to_the_named_directory(run: Run, tmp_path: Path) -> None:
    named = shutil.copytree(run.directory, tmp_path / "named")
    options = ("-p", "xdist", "-n", "1", "-k", "test_unstable or test_setup", f"--basetemp={tmp_path}/t")
    repeated = Run(named, run_sample(tmp_path, *options, FAILED_LOGS=str(named), IS_REPEATED="yes"))
    assert "1 passed, 1 error" in repeated.output
    assert f"The logs of all hosts are in {named}/sample.py-test_setup-2\n" in repeated.output
    assert len(list(named.iterdir())) == len(FAILING) + 1
    for test in ("unstable", "setup", "setup-2"):
        assert repeated.logs(test) == {"h1/host.log": "h1 has started\n"}
    assert not (tmp_path / ".cache").exists()


def test_only_the_newest_failures_stay_and_other_directories_are_not_deleted(tmp_path: Path) -> None:
    (tmp_path / "other").mkdir()
    for number in range(failed_logs.MAX_KEPT_FAILURES + 2):
        report = tmp_path / str(number) / failed_logs.REPORT_FILE
        report.parent.mkdir()
        report.touch()
        os.utime(report, (number, number))
    failed_logs.delete_oldest_failures(tmp_path)
    newest = range(2, failed_logs.MAX_KEPT_FAILURES + 2)
    assert {path.name for path in tmp_path.iterdir()} == {"other", *map(str, newest)}


@pytest.mark.parametrize(("count", "kept_mib"), [(1, 2), (16, 1)])
def test_only_the_ends_of_huge_logs_are_kept(tmp_path: Path, count: int, kept_mib: int) -> None:
    for number in range(count):
        with (tmp_path / f"{number}.log").open("wb") as log:
            log.seek(1 << 30)
            log.write(b"the end")
    logs = HostLogs("h1", files(tmp_path, "*.log")).read()
    assert [(len(log), log[-7:]) for log in logs.values()] == [(kept_mib << 20, b"the end")] * count


def test_source_that_hangs_is_given_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_logs, "SOURCE_TIMEOUT_S", 0.01)
    hanging = threading.Event()
    logs = HostLogs("h1", hanging.wait).read()
    hanging.set()
    assert logs == {"incomplete.txt": b"Event.wait did not end within 0.01 s\n"}


def test_source_that_fails_is_named_and_the_other_sources_are_read(tmp_path: Path) -> None:
    logs = HostLogs("h1", (tmp_path / "missing").read_bytes, lambda: {"host.log": b"started"}).read()
    assert logs.pop("incomplete.txt").startswith(b"Path.read_bytes failed: FileNotFoundError")
    assert logs == {"host.log": b"started"}


def test_error_outside_of_pytest_gets_the_last_lines(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(host_logs, "registry", host_logs.Registry())
    with pytest.raises(RuntimeError) as raised, HostLogs("h1", lambda: {"host.log": b"started\n"}):
        raise RuntimeError
    assert (raised.value.__notes__, host_logs.registry.hosts()) == (["h1/host.log:\n    started"], [])


def test_last_lines_contain_no_control_characters() -> None:
    assert last_lines("h1", {"serial": b"\x1bclogin:\x07\r\n"}) == "h1/serial:\n    clogin:"
