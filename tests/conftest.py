"""What every test run has: unit tests first, a skipped test fails the run, and closing lines name the levels run.

A test of a known fault is marked `xfail`: it may fail, and fails the run as soon as it passes.
With pytest-xdist the workers collect and run the tests, and the first process reports them.
"""

from __future__ import annotations

import gc
import zoneinfo
from collections import Counter
from collections.abc import Generator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import settings
from xdist.scheduler import LoadScopeScheduling

from tests.support.lab.machine import IN_TARGET_SYSTEM
from tests.support.selection import LIST, runs_always, section_of, unused_entries

pytest_plugins = ("tests.support.node_cluster", "tests.support.failed_logs")  # what several folders use
zoneinfo.reset_tzpath(["/usr/share/zoneinfo"])  # Python may bring another release of the database than the host has
settings.load_profile("ci")  # Hypothesis's own profile: the same examples in every run, and no limits of time

LEVELS = ("unit", "host", "web", "lab", "build")
# After the unit tests, the levels with the longest files come first, so that all processes end at about the same time.
ORDER = ("unit", "lab", "web", "build", "host")
# The beginnings of long files whose tests start nodes or simulations of their own. In the others, tests may share a VM,
# a browser or a node.
INDEPENDENT_TESTS = (
    "tests/simulation/",
    *(f"tests/integration/test_{name}" for name in ("crash", "join", "lost", "recover", "upgrade", "voters")),
)

# Tests of these files run in the target system (build/target), unless they need no host at all.
TARGET_TESTS = (
    "tests/drivers/",
    "tests/e2e/",
    *(f"tests/integration/test_{name}.py" for name in ("diagnosis_scripts", "installer", "rpm", "deb")),
)
# These run on the machine itself as well, where the demo runs. Those of e2e give `make test` a real VM and a cluster.
MACHINE_TESTS = ("tests/drivers/test_domains.py", "tests/e2e/test_vm.py", "tests/e2e/test_cluster.py")
# The guards in tests/integration belong in both systems, too, except those of these files: only the machine has slapd.
TESTS_WITH_LDAP = ("tests/integration/test_directory_recipes.py", "tests/integration/test_identity_providers.py")

FAILED_TESTS = Path(__file__).parents[1] / ".cache/failed-tests"
MAX_REPEATED = 5


def scope_of(nodeid: str) -> str:
    """What has to run together with a test: its file, unless it is independent."""
    return nodeid if nodeid.startswith(INDEPENDENT_TESTS) else nodeid.partition("::")[0]


def mark_names(item: pytest.Item | pytest.Collector) -> set[str]:
    return {mark.name for mark in item.iter_markers()}


def level_of(item: pytest.Item) -> str:
    """The heaviest level that a test is marked with; unit without a mark."""
    marks = mark_names(item)
    return next((level for level in reversed(LEVELS) if level in marks), "unit")


def is_skipped(report: pytest.TestReport) -> bool:
    """Whether a test was left out. pytest also reports an expected failure (xfail) as skipped, although it ran."""
    return report.skipped and not hasattr(report, "wasxfail")


class FileScheduling(LoadScopeScheduling):
    """Runs the tests of a file in one process, unless they are independent, so that what they share starts once."""

    def _split_scope(self, nodeid: str) -> str:
        return scope_of(nodeid)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> FileScheduling:
    config.option.loadscopereorder = False
    return FileScheduling(config, log)


class LevelReport:
    """Counts the tests of each level, and the skipped ones, in the process that reports."""

    def __init__(self) -> None:
        self._run: Counter[str] = Counter()
        self._skipped: list[str] = []

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "setup":
            self._run[dict(report.user_properties)["level"]] += 1
        if is_skipped(report):
            self._skipped.append(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        if self._skipped and exitstatus == 0:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        for name in self._skipped:
            terminalreporter.write_line(f"skipped, which counts as failed: {name}", red=True)
        levels = ", ".join(f"{level} ({self._run[level]})" for level in LEVELS if level in self._run)
        terminalreporter.write_line(f"levels run: {levels or 'none'}")


class FailureList:
    """Names each failed test at once. After a complete run with few of them, it lists them for `make test`, which
    repeats them on a quiet machine."""

    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._reported: set[str] = set()
        self._failed: set[str] = set()
        self._is_collected = True

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self._is_collected &= report.passed

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._reported.add(report.nodeid)
        if report.failed or is_skipped(report):
            self._failed.add(scope_of(report.nodeid))
            errors = [line for line in report.longreprtext.splitlines() if line.startswith("E ")]
            self._config.get_terminal_writer().line(f"\nfailed: {report.nodeid} {''.join(errors[:1])[:300]}")

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        is_complete = self._is_collected and len(self._reported) == session.testscollected
        if exitstatus == pytest.ExitCode.TESTS_FAILED and is_complete and 0 < len(self._failed) <= MAX_REPEATED:
            FAILED_TESTS.parent.mkdir(exist_ok=True)
            FAILED_TESTS.write_text("".join(f"{scope}\n" for scope in sorted(self._failed)))


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailureList(config), "failure-list")
    config.pluginmanager.register(LevelReport(), "level-report")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keep the garbage collector away from modules and collected tests, which are never freed, as the daemons do."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(20_000, 10, 10)
        gc.enable()


def pytest_itemcollected(item: pytest.Item) -> None:
    """Mark where a test runs (in the target system, on the machine, or in both), and whether it always runs there."""
    is_for_target = item.nodeid.startswith(TARGET_TESTS) and not mark_names(item).isdisjoint((*LEVELS, "soak"))
    is_guard = section_of(item.nodeid, mark_names(item)) == "guards"
    is_on_nodes = item.nodeid.startswith("tests/integration/") and not item.nodeid.startswith(TESTS_WITH_LDAP)
    if is_for_target or (is_guard and is_on_nodes and "host" not in mark_names(item)):
        item.add_marker("target")
    if not is_for_target or item.nodeid.startswith(MACHINE_TESTS):
        item.add_marker("machine")
    marks = mark_names(item)
    if runs_always(item.nodeid, marks, "target" if IN_TARGET_SYSTEM else "machine"):
        item.add_marker("always")
    if is_guard:
        item.add_marker("guard")


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Fail for a file that is skipped, and for a listed test that would not run, for example after it was renamed."""
    report = yield
    if report.skipped:
        report.outcome, report.longrepr = "failed", f"skipped, which counts as failed: {report.longrepr}"
    elif report.passed and isinstance(collector, pytest.Module):
        unused = unused_entries(collector.nodeid, {item.nodeid: mark_names(item) for item in report.result})
        if unused:
            report.outcome = "failed"
            report.longrepr = f"these entries of {LIST} select no test; a `soak` case needs its full ID: {unused}"
    return report


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items.sort(key=lambda item: ORDER.index(level_of(item)))
    for item in items:
        item.user_properties.append(("level", level_of(item)))
