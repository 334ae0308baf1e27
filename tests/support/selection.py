"""Decides which tests `make test` runs, and which it leaves to `make soak`."""

from __future__ import annotations

import tomllib
from collections.abc import Collection, Set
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


def names_of(nodeid: str) -> tuple[str, str, str]:
    """Return the entries that would stand for a test: its own ID, that of its function, and its file."""
    return nodeid, nodeid.partition("[")[0], nodeid.partition("::")[0]


def section_of(nodeid: str, marks: Set[str]) -> str:
    """Return the section of the list that has a test; an empty text if it is not listed."""
    names = (nodeid,) if "soak" in marks else names_of(nodeid)
    return next(filter(None, map(listed_tests().get, names)), "")


def unknown_entries(path: str, nodeids: Collection[str]) -> list[str]:
    """Return the entries for a file that stand for none of its tests."""
    names = {name for nodeid in nodeids for name in names_of(nodeid)}
    return [entry for entry in listed_tests() if entry.startswith(f"{path}::") and entry not in names]


def runs_always(nodeid: str, marks: Set[str], system: str) -> bool:
    """Return whether `make test` runs a test in this system. One that is for both runs in the target system."""
    if system != ("target" if "target" in marks else "machine"):
        return False
    is_fast = nodeid.startswith(_FAST_FOLDERS) or not (marks & _REAL_MARKS or nodeid.startswith(_REAL_FOLDERS))
    return (is_fast and "soak" not in marks) or bool(section_of(nodeid, marks))


def is_left_to_soak(nodeid: str, marks: Set[str], system: str) -> bool:
    """Return whether a test belongs in this system, and only `make soak` runs it there."""
    return system in marks and not runs_always(nodeid, marks, system)
