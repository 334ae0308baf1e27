"""Marks as `soak` the simulations that the quick run leaves out. `make sim` sets SEEDS, and then leaves out none."""

from __future__ import annotations

import os
from collections.abc import Generator

import pytest

from tests.simulation.quick_run import LIST, Case, Exceptions, read_exceptions
from tests.support.selection import section_of

EXCEPTIONS = read_exceptions()


def _case_of(item: pytest.Function) -> Case:
    return Case(item.originalname, item.callspec.params if hasattr(item, "callspec") else {})


@pytest.hookimpl(wrapper=True, trylast=True)  # it ends first, so that tests/conftest.py sees the marks
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    report = yield
    if not (report.passed and isinstance(collector, pytest.Module)):
        return report
    exceptions = EXCEPTIONS.get(collector.path, Exceptions({}, ()))
    items = [item for item in report.result if isinstance(item, pytest.Function)]
    if unused := exceptions.find_unused(map(_case_of, items)):
        report.outcome, report.longrepr = (
            "failed",
            f"these entries of {LIST.name} name no test, or a wrong parameter: {unused}",
        )
    elif "SEEDS" not in os.environ:
        items = [item for item in items if not item.get_closest_marker("soak")]
        for item, is_quick in zip(items, exceptions.are_quick(map(_case_of, items)), strict=True):
            if not (is_quick or item.get_closest_marker("xfail") or section_of(item.nodeid, set())):
                item.add_marker("soak")
    return report
