"""`make soak`: runs the tests that `.ci/run` leaves out, file by file. See docs/development/contributing.md.

`make record` runs the files of `make test` in the same way, only to record what they use.
"""

from __future__ import annotations

import argparse
import asyncio
import fcntl
import math
import os
import signal
import sys
import time
from collections.abc import Mapping, Sequence, Set
from datetime import timedelta
from pathlib import Path

from tests.support.soak.checkout import Checkout, find_files
from tests.support.soak.due import DueFiles
from tests.support.soak.plan import UNKNOWN_S, SoakFile, choose_paths, order_files
from tests.support.soak.records import RECORDS, read_records, write_records
from tests.support.soak.repository import Repository
from tests.support.soak.results import RESULTS, Result, SoakError, read_results, write_results
from tests.support.soak.turns import Turns

INTERRUPTED = 130


def parse_number(name: str, text: str, minimum: int) -> int:
    if not text.strip().isdecimal() or int(text) < minimum:
        raise SoakError(f"{name}={text} is not a whole number of at least {minimum}")
    return int(text)


def due_soak_files(root: Path, repository: Repository) -> DueFiles:
    """Return the comparison for `make soak`, for which a record of only the quick tests of a file does not count."""
    return DueFiles(repository, {path: each for path, each in read_records(root / RECORDS).items() if each.is_whole})


def print_due_files(root: Path, paths: Sequence[str]) -> None:
    """Print the files of `make soak` that a change of these paths makes due. A folder stands for all of its files."""
    repository = Repository(root)
    known, changed = {*repository.paths(), *(repository.paths_at("HEAD") or ())}, set()
    for path in paths:
        name = os.path.relpath(root / path, root)
        matching = {each for each in known if name in (".", each) or each.startswith(f"{name}/")}
        if not matching:
            raise SoakError(
                f"{path} is not a file or folder of this repository. Give a path from the repository's root"
            )
        changed |= matching
    due, results = due_soak_files(root, repository), read_results(root / RESULTS)
    concerned = [file for file in repository.test_files() if due.is_concerned(file, changed)]
    without_result = find_files(root, [file for file in concerned if file not in results])
    files = sorted({*(file for file in concerned if file in results), *(file.path for file in without_result)})
    print(*(f"{file}\n" for file in files), sep="", end="", flush=True)
    if unrecorded := sum(not due.has_record(file) for file in files):
        print(
            f"{unrecorded} of these {len(files)} files are due after any change: they have no record.", file=sys.stderr
        )


def describe_round(files: Sequence[SoakFile], results: Mapping[str, Result], due: DueFiles) -> list[str]:
    """Return the lines that say which of these files have no pass, how many are due, and what they take in all."""
    known = {file.path: results[file.path] for file in files if file.path in results}
    passes = {path: result.last_pass for path, result in known.items() if result.has_passed}
    lines = [
        f"failing: {path}, last pass {result.last_pass}" for path, result in known.items() if not result.has_passed
    ]
    oldest = f", the oldest at {min(passes.values())}" if passes else ""
    lines.append(f"{len(passes)} of {len(files)} files have passed their last run{oldest}")
    if len(known) < len(files):
        lines[-1] += f"; {len(files) - len(known)} have never run"
    due_count = sum(file.path not in passes or due.has_changed(file.path) for file in files)
    unrecorded = sum(not due.has_record(file.path) for file in files)
    total = timedelta(seconds=sum(result.seconds for result in known.values()))
    lines.append(f"{due_count} of {len(files)} files are due, and {unrecorded} have no record")
    return [*lines, f"the last runs of the files sum to {total}"]


def forget_removed_files(root: Path, test_files: Set[str], without_soak_tests: Set[str]) -> None:
    """Delete the lines of files that no longer exist, and the results of files that `make soak` no longer runs."""
    results, records, kept = read_results(root / RESULTS), read_records(root / RECORDS), test_files - without_soak_tests
    write_results(root / RESULTS, {path: result for path, result in results.items() if path in kept})
    write_records(root / RECORDS, {path: record for path, record in records.items() if path in test_files})


def soak(root: Path, work: Path, only: str, jobs: int, deadline_s: float, *, is_quick: bool) -> int:
    """Run the files that are most due, and return the exit code."""
    checkout = Checkout(root, work / "checkout")
    print(f"Testing commit {checkout.commit}{', without your other changes' * checkout.lacks_changes}", flush=True)
    repository = Repository(checkout.directory)
    paths = repository.test_files()
    chosen = choose_paths(paths, only.replace(f"{root}/", ""))
    if is_quick:
        due, results = DueFiles(repository, read_records(root / RECORDS)), {}
        files = find_files(checkout.directory, [path for path in chosen if due.has_changed(path)], is_quick=True)
        forget_removed_files(root, set(paths), set())
    else:
        if not (files := find_files(checkout.directory, chosen)):
            raise SoakError(f".ci/run runs all tests of ONLY={only}, so there is nothing to do")
        forget_removed_files(root, set(paths), set(chosen) - {file.path for file in files})
        results = read_results(root / RESULTS)
        files = order_files(files, results, due_soak_files(root, repository).has_changed)
    turns, is_interrupted = Turns(root, checkout, is_quick=is_quick), False
    if deadline_s > time.monotonic():
        for system in {system for file in files for system in file.systems}:
            checkout.compile_modules(system)
        try:
            asyncio.run(turns.run(files, results, jobs, deadline_s))
        except KeyboardInterrupt:
            is_interrupted = True
        if (left_out := len(files) - len(turns.outcomes)) and not is_interrupted:
            print(f"{left_out} of the files did not fit into the time; a new one counts as {UNKNOWN_S} s")
    if not is_quick:
        print(*describe_round(sorted(files), read_results(root / RESULTS), due_soak_files(root, repository)), sep="\n")
    failed = list(turns.outcomes.values()).count(False)
    print(f"{len(turns.outcomes) - failed} passed, {failed} failed")
    return INTERRUPTED if is_interrupted else int(failed > 0)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.support.soak", description=__doc__)
    parser.add_argument("--due", nargs="+", metavar="PATH", help="print the files that these paths make due, and end")
    parser.add_argument("--minutes", default="", help="begin only files that are expected to end within this time")
    parser.add_argument("--only", default="", help="areas or paths, with commas between them")
    parser.add_argument("--jobs", default="1", help="the most files that run at a time")
    parser.add_argument("--quick", action="store_true", help="record the files of `make test` that are due")
    options, root = parser.parse_args(), Path.cwd()
    # A shell ignores SIGINT in what it starts in the background. The tests would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGINT))
    work = root / ".cache/soak"
    work.mkdir(parents=True, exist_ok=True)
    try:
        if options.due:
            print_due_files(root, options.due)
            return 0
        seconds = 60 * parse_number("MINUTES", options.minutes, 0) if options.minutes else math.inf
        jobs = parse_number("JOBS", options.jobs, 1)
        with (work / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise SoakError("it already runs in this checkout. Wait for its end, or interrupt it") from None
            return soak(root, work, options.only, jobs, time.monotonic() + seconds, is_quick=options.quick)
    except SoakError as error:
        print(
            f"{'--due' if options.due else 'make record' if options.quick else 'make soak'}: {error}", file=sys.stderr
        )
        return 2
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == "__main__":
    raise SystemExit(main())
