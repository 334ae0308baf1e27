"""Keeps the copy of the last commit in which `make soak` runs.

So a result belongs to exactly one commit, and the developer can edit files while the tests run.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.support.soak.plan import SoakFile
from tests.support.soak.results import RESULTS, SoakError

_INSTALLED = ("assets/web/vendor", "tests/panel/node_modules")  # by `make tools`
_PYTHON = {"machine": (sys.executable,), "target": ("build/target/run.sh", "python")}


class Checkout:
    """A copy in ``directory`` of the last commit of the repository ``source``."""

    def __init__(self, source: Path, directory: Path) -> None:
        self.directory = directory
        # The variables of make would reach the makefiles that tests run.
        self.environment = {
            name: value for name, value in os.environ.items() if name not in ("MAKEFLAGS", "JOBS", "ONLY")
        } | {"PY": sys.executable, "PYTHONDONTWRITEBYTECODE": ""}
        self._changes: dict[str, list[str] | None] = {}
        directory.mkdir(parents=True, exist_ok=True)
        self._run("git", "init", "-q")
        self._run("git", "fetch", "-q", "--update-shallow", str(source), "HEAD")
        self._run("git", "checkout", "-q", "--force", "--detach", "FETCH_HEAD")
        for name in _INSTALLED:
            if (source / name).exists():
                shutil.rmtree(directory / name, ignore_errors=True)
                shutil.copytree(source / name, directory / name, symlinks=True)
        self.commit = self._run("git", "rev-parse", "--short=8", "HEAD").strip()
        self.lacks_changes = bool(self._run("git", "-C", str(source), "status", "--porcelain", f":!{RESULTS}"))

    def test_paths(self) -> list[str]:
        """Return all files of tests."""
        return self._run("git", "ls-files", ":(glob)tests/**/test_*.py").split()

    def changes_since(self, commit: str) -> list[str] | None:
        """Return the paths that have changed since a commit; None if it is unknown, as after a rebase."""
        if commit not in self._changes:
            try:
                self._changes[commit] = self._run("git", "diff", "--name-only", commit, "HEAD", "--").splitlines()
            except SoakError:
                self._changes[commit] = None
        return self._changes[commit]

    def find_soak_files(self, paths: Sequence[str]) -> list[SoakFile]:
        """Return those of these files that have tests which `make test` leaves out."""
        output = self.directory.with_name("files.json")
        self._run(sys.executable, "-m", "tests.support.soak.listing", str(output), *paths)
        return [SoakFile(path, tuple(systems), alone) for path, systems, alone in json.loads(output.read_text())]

    def compile_modules(self, system: str) -> None:
        """Write the bytecode, which the many processes of the tests would otherwise each compile again."""
        self._run(*_PYTHON[system], "-m", "compileall", "-q", "girginosvm", "tests/support")

    def test_command(self, file: SoakFile, system: str) -> list[str]:
        """Return the command that runs all tests of a file that belong in this system.

        The tests of a simulation are independent, so one that has the machine to itself uses all cores.
        """
        workers = ("-n", "logical") if file.runs_alone and file.path.startswith("tests/simulation/") else ()
        return [*_PYTHON[system], "-m", "pytest", file.path, "-m", system, "--durations=5", *workers]

    def _run(self, *command: str) -> str:
        done = subprocess.run(
            command, cwd=self.directory, env=self.environment, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise SoakError(f"{' '.join(command[:4])} has failed:\n{(done.stdout + done.stderr)[-3000:]}")
        return done.stdout
