"""A plugin of pytest that keeps the logs of all hosts when a test fails, in ``.cache/failed-logs/TEST/HOST``.

The variable ``FAILED_LOGS`` names another directory than ``.cache/failed-logs``. Each failure gets a new directory, so
a repetition of the test overwrites nothing. The report of the failure names the directory, and shows the last lines of
the logs. Hosts register their logs with ``host_logs.py``.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import re
import shutil
from collections.abc import Generator
from pathlib import Path

import pytest

from tests.support.host_logs import last_lines, registry
from tests.support.lab.machine import path_on_machine

MAX_KEPT_FAILURES = 100
REPORT_FILE = "pytest-report.txt"
_SHOWN_HOSTS = 8
_MAX_NAME_CHARACTERS = 200
_DIRECTORY = pytest.StashKey[Path]()


def pytest_configure(config: pytest.Config) -> None:
    config.stash[_DIRECTORY] = Path(os.environ.get("FAILED_LOGS") or config.rootpath / ".cache/failed-logs").resolve()
    registry.keeps_removed_hosts = True


@pytest.hookimpl(wrapper=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object]) -> Generator[None, object, object]:
    """Mark the hosts that a fixture starts for several tests."""
    earlier = registry.hosts()
    try:
        return (yield)
    finally:
        for host in registry.hosts():
            host.is_shared |= fixturedef.scope != "function" and host not in earlier


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, object, object]:
    """Forget the removed hosts after each test, and the removed shared hosts after the last test of a file."""
    try:
        return (yield)
    finally:
        is_end_of_file = nextitem is None or nextitem.path != item.path
        for host in registry.hosts():
            if host.is_removed and (is_end_of_file or not host.is_shared):
                registry.forget(host)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Keep the logs after a failed set-up, call or teardown. An expected failure keeps nothing."""
    report = yield
    if report.failed and registry.hosts():
        try:
            text = _keep_logs(item.config.stash[_DIRECTORY], report)
        except OSError as error:
            text = f"The logs of the hosts could not be kept: {error}"
        report.sections.append((f"Logs of the hosts after {report.when}", text))
    return report


def _keep_logs(directory: Path, report: pytest.TestReport) -> str:
    """Write the report and the logs of all hosts. Returns the text for the report."""
    parent = path_on_machine(directory)
    failure = _new_directory(parent, report.nodeid.removeprefix("tests/"))
    (failure / REPORT_FILE).write_text(f"{report.nodeid} ({report.when})\n{report.longreprtext}\n", errors="replace")
    shown = []
    for host in registry.hosts():
        if logs := host.read():
            folder = _new_directory(failure, host.name)
            for name, log in logs.items():
                (folder / name).parent.mkdir(parents=True, exist_ok=True)
                (folder / name).write_bytes(log)
            shown.append(last_lines(folder.name, logs))
    delete_oldest_failures(parent)
    return "\n".join([*sorted(shown[:_SHOWN_HOSTS]), f"The logs of all hosts are in {directory / failure.name}"])


def _new_directory(parent: Path, name: str) -> Path:
    """Create a directory whose name needs no quotes in a shell. If the name is taken, it gets -2, -3 and so on."""
    name = re.sub(r"[^\w.]+", "-", name, flags=re.ASCII).strip("-.")[:_MAX_NAME_CHARACTERS]
    parent.mkdir(parents=True, exist_ok=True)
    for number in itertools.count(1):
        directory = parent / (name if number == 1 else f"{name}-{number}")
        with contextlib.suppress(FileExistsError):
            directory.mkdir()
            break
    return directory


def delete_oldest_failures(parent: Path) -> None:
    """Keep only the last ``MAX_KEPT_FAILURES`` failures. Directories without a report stay."""
    with contextlib.suppress(FileNotFoundError):  # another process of the run is deleting them
        reports = sorted(parent.glob(f"*/{REPORT_FILE}"), key=lambda report: report.stat().st_mtime_ns)
        for report in reports[:-MAX_KEPT_FAILURES]:
            shutil.rmtree(report.parent, ignore_errors=True)
