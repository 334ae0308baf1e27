"""Reads and writes ``tests/soak-results.tsv``, which has the last result of each file that `make soak` runs.

A line has six columns with tabs between them: the file, the commit that was tested, ``passed`` or ``failed``, the
seconds that it took, the time of the file's last pass (UTC) or ``never``, and the seconds of processor time, or ``-``
if they are not known.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

RESULTS = "tests/soak-results.tsv"
NEVER = "never"
_TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\dZ"
_LINE = re.compile(rf"(\S+)\t([0-9a-f]+)\t(passed|failed)\t(\d+)\t({NEVER}|{_TIME})(?:\t(\d+)|\t-)?")


class SoakError(Exception):
    """`make soak` cannot run. The text says why, and what to do."""


class Result(NamedTuple):
    commit: str
    has_passed: bool
    seconds: int
    last_pass: str
    processor_seconds: int | None = None


def read_results(path: Path) -> dict[str, Result]:
    """Return the results by file; none if ``path`` does not exist."""
    results = {}
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else (), 1):
        if not (match := _LINE.fullmatch(line)):
            raise SoakError(f"line {number} of {path} is not a result: {line!r}. Delete the line; its file runs again")
        file, commit, outcome, seconds, last_pass, processor = match.groups()
        results[file] = Result(commit, outcome == "passed", int(seconds), last_pass, processor and int(processor))
    return results


def replace_file(path: Path, lines: Iterable[str]) -> None:
    """Replace a file in one step, so that an interruption loses no line."""
    draft = path.with_suffix(".new")
    draft.write_text("".join(lines))
    draft.replace(path)


def write_results(path: Path, results: Mapping[str, Result]) -> None:
    lines = (
        f"{file}\t{commit}\t{'passed' if has_passed else 'failed'}\t{seconds}\t{last_pass}\t"
        f"{'-' if processor is None else processor}\n"
        for file, (commit, has_passed, seconds, last_pass, processor) in sorted(results.items())
    )
    replace_file(path, lines)


def record_result(
    path: Path, file: str, commit: str, seconds: float, processor_s: float | None, *, has_passed: bool
) -> None:
    """Replace the line of one file. A failure keeps the time of its last pass."""
    results = read_results(path)
    earlier_pass = results[file].last_pass if file in results else NEVER
    last_pass = f"{datetime.now(UTC):%Y-%m-%dT%H:%MZ}" if has_passed else earlier_pass
    processor = None if processor_s is None else round(processor_s)
    write_results(path, results | {file: Result(commit, has_passed, round(seconds), last_pass, processor)})
