"""Decides which tests every run of `.ci/run` has, and which ones are left to `make soak`."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping, Set
from functools import cache
from pathlib import Path

LIST = "tests/always.toml"
SYSTEMS = ("machine", "target")
# Tests with these marks, and those of these folders, run real parts: hosts, browsers, or nodes as processes.
_REAL_MARKS = frozenset({"host", "web", "lab", "build"})
_REAL_FOLDERS = ("tests/integration/",)
_FAST_FOLDERS = ("tests/unit/", "tests/architecture/", "tests/simulation/")


@cache
def listed_tests() -> dict[str, str]:
    """Return the entries of the list, each with its section: ``guards`` or ``main``."""
    sections = tomllib.loads((Path(__file__).parents[2] / LIST).read_text())
    return {entry: name for name in ("main", "guards") for group in sections[name].values() for entry in group}


def _names_of(nodeid: str, marks: Set[str]) -> tuple[str, ...]:
    """Return the entries that would select a test: its own ID, and without the mark `soak` its function and file."""
    return (nodeid,) if "soak" in marks else (nodeid, nodeid.partition("[")[0], nodeid.partition("::")[0])


def section_of(nodeid: str, marks: Set[str]) -> str:
    """Return the section of the list that has a test; an empty text if it is not listed."""
    return next(filter(None, map(listed_tests().get, _names_of(nodeid, marks))), "")


def unused_entries(path: str, tests: Mapping[str, Set[str]]) -> list[str]:
    """Return the entries for a file that select none of its tests. ``tests`` has the marks of each."""
    names = {name for nodeid, marks in tests.items() for name in _names_of(nodeid, marks)}
    return [entry for entry in listed_tests() if entry.partition("::")[0] == path and entry not in names]


def runs_always(nodeid: str, marks: Set[str], system: str) -> bool:
    """Return whether a test always runs in a system: by `make test` on the machine, or by `make test-target`.

    Of the tests that belong in both systems, `make test` has only those from end to end.
    """
    if system not in marks or (system == "machine" and "target" in marks and not nodeid.startswith("tests/e2e/")):
        return False
    is_fast = nodeid.startswith(_FAST_FOLDERS) or not (marks & _REAL_MARKS or nodeid.startswith(_REAL_FOLDERS))
    return (is_fast and "soak" not in marks) or bool(section_of(nodeid, marks))


def is_left_to_soak(nodeid: str, marks: Set[str], system: str) -> bool:
    """Return whether a test belongs in this system, and only `make soak` runs it there."""
    return system in marks and not runs_always(nodeid, marks, system)
