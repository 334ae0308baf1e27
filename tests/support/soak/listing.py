"""Collects tests, and writes the files that take turns as JSON: ``listing.py OUTPUT PART PATH...``.

The part ``soak`` has the files with tests that only `make soak` runs. The part ``quick`` has those of
`make test CHANGED=1`.
"""

from __future__ import annotations

import json
import sys
from collections import defaultdict
from pathlib import Path

import pytest

from tests.support.selection import SYSTEMS, is_left_to_soak


class Listing:
    """A plugin of pytest."""

    def __init__(self, *, is_quick: bool) -> None:
        self._is_quick = is_quick
        self.systems: dict[str, set[str]] = defaultdict(set)
        self.alone: set[str] = set()

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:  # it fails again in its turn, and the others still run
            self.systems[report.nodeid.partition("::")[0]].add("machine")

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        for item in session.items:
            path, marks = item.nodeid.partition("::")[0], {mark.name for mark in item.iter_markers()}
            if self._is_quick:
                self.systems[path] |= {"machine"} & marks if marks & {"always", "guard"} else set()
                continue
            self.systems[path] |= {system for system in SYSTEMS if is_left_to_soak(item.nodeid, marks, system)}
            if "alone" in marks:
                self.alone.add(path)


def main(output: str, part: str, *paths: str) -> int:
    listing = Listing(is_quick=part == "quick")
    options = ("--collect-only", "--continue-on-collection-errors", "-qq")
    code = pytest.main([*options, *paths], plugins=[listing])
    files = [(path, sorted(systems), path in listing.alone) for path, systems in listing.systems.items() if systems]
    Path(output).write_text(json.dumps(files))
    return (
        code
        if code in (pytest.ExitCode.INTERNAL_ERROR, pytest.ExitCode.USAGE_ERROR, pytest.ExitCode.INTERRUPTED)
        else 0
    )


if __name__ == "__main__":
    raise SystemExit(main(*sys.argv[1:]))
