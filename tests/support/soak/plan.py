"""Decides which files of tests `make soak` runs, and in which order."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from tests.support.soak.areas import AREAS, areas_of
from tests.support.soak.results import Result, SoakError

UNKNOWN_S = 180  # what a file that has never run is expected to take
# Returns the paths that have changed since a commit; None if the checkout does not have that commit.
ChangesSince = Callable[[str], Collection[str] | None]


class SoakFile(NamedTuple):
    """A file with tests that `make test` leaves out.

    ``systems`` says where it runs: on the ``machine``, in the ``target`` system, or in both.
    """

    path: str
    systems: tuple[str, ...]
    runs_alone: bool = False


def choose_paths(paths: Sequence[str], only: str) -> list[str]:
    """Return the paths that ONLY names: areas or beginnings of paths, with commas or spaces between them."""
    chosen: set[str] = set()
    for name in only.replace(",", " ").split():
        matching = {
            path for path in paths if name.lower() in areas_of(path) or path.startswith(name.removeprefix("./"))
        }
        if not matching:
            raise SoakError(
                f"ONLY={name} is neither an area nor the path of a committed test. Areas: {', '.join(AREAS)}"
            )
        chosen |= matching
    return sorted(chosen or paths)


def expected_seconds(file: SoakFile, results: Mapping[str, Result]) -> int:
    return results[file.path].seconds if file.path in results else UNKNOWN_S


def order_files(files: Iterable[SoakFile], results: Mapping[str, Result], changes: ChangesSince) -> list[SoakFile]:
    """Return the files in the order of their turns.

    First come those that have failed or never run, then those whose area has changed since their pass, then all others.
    In the last two groups the oldest pass comes first.
    """

    def rank(file: SoakFile) -> tuple[int, str, str]:
        result = results.get(file.path)
        if result is None or not result.has_passed:
            return 0, "", file.path
        return 1 if _has_changed(file.path, changes(result.commit)) else 2, result.last_pass, file.path

    return sorted(files, key=rank)


def _has_changed(path: str, changed: Collection[str] | None) -> bool:
    """Return whether the file itself has changed, or a file of its areas other than tests and manuals."""
    if changed is None or path in changed:
        return True
    areas = areas_of(path)
    return any(areas & areas_of(other) for other in changed if "/test_" not in other and not other.endswith(".md"))


def next_file(
    waiting: Sequence[SoakFile], running: Collection[SoakFile], results: Mapping[str, Result], left_s: float, jobs: int
) -> SoakFile | None:
    """Return the first waiting file that is expected to end in time; None if there is none or if it has to wait."""
    file = next((file for file in waiting if expected_seconds(file, results) <= left_s), None)
    if file is None or not running:
        return file
    together = (file, *running)
    # An emulated guest takes a whole core while it boots, so fewer files run beside those of the target system.
    limit = jobs - 1 if any("target" in each.systems for each in together) else jobs
    return file if len(together) <= limit and not any(each.runs_alone for each in together) else None
