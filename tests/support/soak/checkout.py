"""Keeps the copy of the last commit in which `make soak` runs.

So a result belongs to exactly one commit, and the developer can edit files while the tests run.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.support.soak.plan import SoakFile
from tests.support.soak.records import RECORDS
from tests.support.soak.results import RESULTS, SoakError

_INSTALLED = ("assets/web/vendor", "tests/panel/node_modules")  # by `make tools`
_PYTHON = {"machine": (sys.executable,), "target": ("build/target/run.sh", "python")}
# The variables of make would reach the makefiles that tests run.
ENVIRONMENT = {name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "JOBS", "ONLY")} | {
    "PY": sys.executable,
    "PYTHONDONTWRITEBYTECODE": "",
}


def find_files(directory: Path, paths: Sequence[str], *, is_quick: bool = False) -> list[SoakFile]:
    """Return those of these files that have tests for `make soak`, or with ``is_quick`` tests for `make test`."""
    if not paths:
        return []
    with tempfile.NamedTemporaryFile("r") as output:
        part = "quick" if is_quick else "soak"
        # SEEDS would change which tests are marked `soak`.
        listing = ("env", "-u", "SEEDS", sys.executable, "-m", "tests.support.soak.listing")
        _run(directory, *listing, output.name, part, *paths)
        return [SoakFile(path, tuple(systems), alone) for path, systems, alone in json.load(output)]


def pytest_command(file: SoakFile, system: str, *, is_quick: bool) -> list[str]:
    """Return the command that runs the tests of a file that belong in this system: all, or those for a change.

    The tests of a simulation are independent, so one that has the machine to itself uses all cores.
    """
    workers = ("-n", "logical") if file.runs_alone and file.path.startswith("tests/simulation/") else ()
    marks = "machine and (always or guard)" if is_quick else system
    return [*_PYTHON[system], "-m", "pytest", file.path, "-m", marks, "--durations=5", *workers]


class Checkout:
    """A copy in ``directory`` of the last commit of the repository ``source``."""

    def __init__(self, source: Path, directory: Path) -> None:
        self.directory = directory
        directory.mkdir(parents=True, exist_ok=True)
        _run(directory, "git", "init", "-q")
        _run(directory, "git", "fetch", "-q", "--update-shallow", str(source), "HEAD")
        _run(directory, "git", "checkout", "-q", "--force", "--detach", "FETCH_HEAD")
        for name in _INSTALLED:
            if (source / name).exists():
                shutil.rmtree(directory / name, ignore_errors=True)
                shutil.copytree(source / name, directory / name, symlinks=True)
        self.commit = _run(directory, "git", "rev-parse", "--short=8", "HEAD").strip()
        self.lacks_changes = bool(_run(source, "git", "status", "--porcelain", f":!{RESULTS}", f":!{RECORDS}"))

    def compile_modules(self, system: str) -> None:
        """Write the bytecode that reveals which modules run. Without bytecode each process would compile them again."""
        _run(self.directory, *_PYTHON[system], "-m", "tests.support.soak.tracing")


def _run(directory: Path, *command: str) -> str:
    done = subprocess.run(command, cwd=directory, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    if done.returncode:
        raise SoakError(f"{' '.join(command[:6])} has failed:\n{(done.stdout + done.stderr)[-3000:]}")
    return done.stdout
