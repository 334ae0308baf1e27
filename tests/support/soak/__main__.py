"""`make soak`: runs the tests that `make test` leaves out, file by file. See docs/development/contributing.md."""

from __future__ import annotations

import argparse
import asyncio
import fcntl
import math
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.support.soak.checkout import Checkout
from tests.support.soak.plan import UNKNOWN_S, SoakFile, choose_paths, order_files
from tests.support.soak.results import RESULTS, Result, SoakError, read_results, write_results
from tests.support.soak.turns import Turns

INTERRUPTED = 130


def parse_number(name: str, text: str, minimum: int) -> int:
    if not text.strip().isdecimal() or int(text) < minimum:
        raise SoakError(f"{name}={text} is not a whole number of at least {minimum}")
    return int(text)


def describe_round(files: Sequence[SoakFile], results: Mapping[str, Result]) -> list[str]:
    """Return the lines that say which of these files have no pass, and how old the others' are."""
    known = {file.path: results[file.path] for file in files if file.path in results}
    passes = [result.last_pass for result in known.values() if result.has_passed]
    lines = [
        f"failing: {path}, last pass {result.last_pass}" for path, result in known.items() if not result.has_passed
    ]
    oldest = f", the oldest at {min(passes)}" if passes else ""
    lines.append(f"{len(passes)} of {len(files)} files have passed their last run{oldest}")
    if len(known) < len(files):
        lines[-1] += f"; {len(files) - len(known)} have never run"
    return lines


def soak(root: Path, work: Path, only: str, jobs: int, deadline_s: float) -> int:
    """Run the files that are due, and return the exit code."""
    results = root / RESULTS
    checkout = Checkout(root, work / "checkout")
    print(f"Testing commit {checkout.commit}{', without your other changes' * checkout.lacks_changes}", flush=True)
    paths = checkout.test_paths()
    chosen = choose_paths(paths, only.replace(f"{root}/", ""))
    files = checkout.find_soak_files(chosen)
    if not files:
        raise SoakError(f"make test runs all tests of ONLY={only}, so there is nothing to do")
    kept = (set(paths) - set(chosen)) | {file.path for file in files}
    write_results(results, {path: result for path, result in read_results(results).items() if path in kept})
    turns, is_interrupted = Turns(checkout, results, work / "logs"), False
    if deadline_s > time.monotonic():
        for system in {system for file in files for system in file.systems}:
            checkout.compile_modules(system)
        try:
            asyncio.run(turns.run(order_files(files, read_results(results), checkout.changes_since), jobs, deadline_s))
        except KeyboardInterrupt:
            is_interrupted = True
        if (left_out := len(files) - len(turns.outcomes)) and not is_interrupted:
            print(f"{left_out} of the files did not fit into the time; a new one counts as {UNKNOWN_S} s")
    print(*describe_round(files, read_results(results)), sep="\n")
    failed = list(turns.outcomes.values()).count(False)
    print(f"{len(turns.outcomes) - failed} passed, {failed} failed")
    return INTERRUPTED if is_interrupted else int(failed > 0)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    for name, default in (("--minutes", ""), ("--only", ""), ("--jobs", "1")):
        parser.add_argument(name, default=default)
    options, root = parser.parse_args(), Path.cwd()
    # A shell ignores SIGINT in what it starts in the background. The tests would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: signal.raise_signal(signal.SIGINT))
    work = root / ".cache/soak"
    work.mkdir(parents=True, exist_ok=True)
    try:
        seconds = 60 * parse_number("MINUTES", options.minutes, 0) if options.minutes else math.inf
        jobs = parse_number("JOBS", options.jobs, 1)
        with (work / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise SoakError("it already runs in this checkout. Wait for its end, or interrupt it") from None
            return soak(root, work, options.only, jobs, time.monotonic() + seconds)
    except SoakError as error:
        print(f"make soak: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return INTERRUPTED


if __name__ == "__main__":
    raise SystemExit(main())
