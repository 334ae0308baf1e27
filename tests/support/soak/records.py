"""Reads and writes ``tests/soak-modules.tsv``, which says for each file of tests what the file used when it passed.

A line has four columns with tabs between them:

* the file;
* the commit that was tested;
* ``all`` if all tests of the file ran, or ``quick`` if only those of `make test` ran;
* the modules of which a function has run, and all other files that were read. They are grouped by folder, as a shell
  would expand them: ``girginosvm/core/{action,errors}.py``, or ``assets/problems/*`` for all files in a folder.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import NamedTuple

from tests.support.soak.results import SoakError, replace_file

RECORDS = "tests/soak-modules.tsv"
_LINE = re.compile(r"(\S+)\t([0-9a-f]+)\t(all|quick)\t(\S+(?: \S+)*)")
_GROUP = re.compile(r"(.*)\{(.*)\}(.*)")


class Record(NamedTuple):
    """What a file of tests has used. ``paths`` is the last column of its line."""

    commit: str
    is_whole: bool
    paths: str

    def expand(self) -> set[str]:
        """Return each path; ``FOLDER/*`` stands for all files in a folder."""
        paths = set()
        for word in self.paths.split():
            match = _GROUP.fullmatch(word)
            paths |= {f"{match[1]}{name}{match[3]}" for name in match[2].split(",")} if match else {word}
        return paths


def folder_of(path: str) -> str:
    """Return the folder of a path with its last slash; an empty text for the root."""
    return path[: path.rfind("/") + 1]


def group_paths(used: Iterable[str], all_paths: Iterable[str]) -> str:
    """Return the last column for the paths that a file has used."""
    used = set(used)
    partly_used = {folder_of(path) for path in all_paths if path not in used}
    groups: dict[tuple[str, str], list[str]] = defaultdict(list)
    for path in sorted(used):
        folder, suffix = folder_of(path), Path(path).suffix
        if folder in partly_used and not re.search(r"[\s{},]", path):
            groups[folder, suffix].append(path[len(folder) :].removesuffix(suffix))
        else:
            groups[folder, ""] = ["*"]
    return " ".join(
        f"{folder}{{{','.join(names)}}}{suffix}" if len(names) > 1 else f"{folder}{names[0]}{suffix}"
        for (folder, suffix), names in sorted(groups.items())
    )


def read_records(path: Path) -> dict[str, Record]:
    """Return the records by file; none if ``path`` does not exist."""
    records = {}
    for number, line in enumerate(path.read_text().splitlines() if path.exists() else (), 1):
        if not (match := _LINE.fullmatch(line)):
            raise SoakError(f"line {number} of {path} is not a record: {line[:80]!r}. Delete the line; its file is due")
        records[match[1]] = Record(match[2], match[3] == "all", match[4])
    return records


def write_records(path: Path, records: Mapping[str, Record]) -> None:
    replace_file(
        path,
        (
            f"{file}\t{commit}\t{'all' if is_whole else 'quick'}\t{paths}\n"
            for file, (commit, is_whole, paths) in sorted(records.items())
        ),
    )
