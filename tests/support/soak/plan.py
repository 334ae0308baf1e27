"""Decides which files of tests `make soak` runs, and in which order."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from tests.support.soak.areas import AREAS, areas_of
from tests.support.soak.results import Result, SoakError

UNKNOWN_S = 180  # what a file that has never run is expected to take
# Busy files use a little more than one core each, since they start processes. That must not keep a core idle.
_SPARE_LOAD = 0.25


class SoakFile(NamedTuple):
    """A file with tests that `.ci/run` leaves out.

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


def order_files(
    files: Iterable[SoakFile], results: Mapping[str, Result], is_due: Callable[[str], bool]
) -> list[SoakFile]:
    """Return the files in the order of their turns.

    First come those that have failed or never run, then those that are due, then all others. In the last two groups
    the oldest pass comes first.
    """

    def rank(file: SoakFile) -> tuple[int, str, str]:
        result = results.get(file.path)
        if result is None or not result.has_passed:
            return 0, "", file.path
        return 1 if is_due(file.path) else 2, result.last_pass, file.path

    return sorted(files, key=rank)


def expected_load(file: SoakFile, results: Mapping[str, Result]) -> float:
    """Return how many cores a file has kept busy in its last run; one if that is not known."""
    result = results.get(file.path)
    if result is None or result.processor_seconds is None or not result.seconds:
        return 1
    # An emulated guest takes a whole core while it boots, even if it is idle afterwards.
    return max(result.processor_seconds / result.seconds, 1 if "target" in file.systems else 0)


def next_file(
    waiting: Sequence[SoakFile], running: Collection[SoakFile], results: Mapping[str, Result], left_s: float, cores: int
) -> SoakFile | None:
    """Return the first waiting file that is expected to end in time; None if there is none or if it has to wait.

    Files wait for free cores, because an overloaded machine makes tests miss their limits and their times useless.
    """
    file = next((file for file in waiting if expected_seconds(file, results) <= left_s), None)
    if file is None or not running:
        return file
    together = (file, *running)
    has_cores = sum(expected_load(each, results) for each in together) <= cores + _SPARE_LOAD
    return file if has_cores and not any(each.runs_alone for each in together) else None
