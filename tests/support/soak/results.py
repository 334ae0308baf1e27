"""Reads and writes ``tests/soak-results.tsv``, which has the last result of each file that `make soak` runs.

A line has five columns with tabs between them: the file, the commit that was tested, ``passed`` or ``failed``, the
seconds that it took, and the time of the file's last pass (UTC), or ``never``.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

RESULTS = "tests/soak-results.tsv"
NEVER = "never"
_LINE = re.compile(rf"(\S+)\t([0-9a-f]+)\t(passed|failed)\t(\d+)\t({NEVER}|\d{{4}}-\d\d-\d\dT\d\d:\d\dZ)")


class SoakError(Exception):
    """`make soak` cannot run. The text says why, and what to do."""


class Result(NamedTuple):
    commit: str
    has_passed: bool
    seconds: int
    last_pass: str


def read_results(path: Path) -> dict[str, Result]:
    """Return the results by file; none if ``path`` does not exist."""
    results = {}
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else (), 1):
        if not (match := _LINE.fullmatch(line)):
            raise SoakError(f"line {number} of {path} is not a result: {line!r}. Delete the line; its file runs again")
        file, commit, outcome, seconds, last_pass = match.groups()
        results[file] = Result(commit, outcome == "passed", int(seconds), last_pass)
    return results


def write_results(path: Path, results: Mapping[str, Result]) -> None:
    """Replace the file in one step, so that an interruption loses no result."""
    lines = (
        f"{file}\t{commit}\t{'passed' if has_passed else 'failed'}\t{seconds}\t{last_pass}\n"
        for file, (commit, has_passed, seconds, last_pass) in sorted(results.items())
    )
    draft = path.with_suffix(".new")
    draft.write_text("".join(lines))
    draft.replace(path)


def record_result(path: Path, file: str, commit: str, seconds: float, *, has_passed: bool) -> None:
    """Replace the line of one file. A failure keeps the time of its last pass."""
    results = read_results(path)
    earlier_pass = results[file].last_pass if file in results else NEVER
    last_pass = f"{datetime.now(UTC):%Y-%m-%dT%H:%MZ}" if has_passed else earlier_pass
    write_results(path, results | {file: Result(commit, has_passed, round(seconds), last_pass)})
