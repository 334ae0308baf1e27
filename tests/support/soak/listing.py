"""Collects tests, and writes those of their files that `make soak` runs as JSON: ``listing.py OUTPUT PATH...``."""

from __future__ import annotations

import json
import sys
from collections import defaultdict
from pathlib import Path

import pytest

from tests.support.selection import SYSTEMS, is_left_to_soak


class Listing:
    """A plugin of pytest."""

    def __init__(self) -> None:
        self.systems: dict[str, set[str]] = defaultdict(set)
        self.alone: set[str] = set()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:  # it fails again in its turn, and the others still run
            self.systems[report.nodeid.partition("::")[0]].add("machine")

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        for item in session.items:
            path, marks = item.nodeid.partition("::")[0], {mark.name for mark in item.iter_markers()}
            self.systems[path] |= {system for system in SYSTEMS if is_left_to_soak(item.nodeid, marks, system)}
            if "alone" in marks:
                self.alone.add(path)


def main(output: str, *paths: str) -> int:
    listing = Listing()
    code = pytest.main(["--collect-only", "--continue-on-collection-errors", "-qq", *paths], plugins=[listing])
    files = [(path, sorted(systems), path in listing.alone) for path, systems in listing.systems.items() if systems]
    Path(output).write_text(json.dumps(files))
    return 0 if code in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED) else code


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
