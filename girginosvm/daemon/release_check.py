"""``girginosvm __check-release DIRECTORY``: whether this release, which is not installed yet, can take a node over.

The installer of another release calls it, so its argument and exit codes never change: 0 if it can, 5 if the database
does not fit, any other for other reasons. It only reads the node's files, and copies the database into the directory.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

from girginosvm import __version__
from girginosvm.core import settings
from girginosvm.core.errors import Problem, disk_error
from girginosvm.core.logger import Logger
from girginosvm.core.system import path_checks
from girginosvm.core.system.root import resolve_root
from girginosvm.features import registry
from girginosvm.state import snapshot
from girginosvm.state.state_machine import open_state_machine


def _try_database(database: Path, copy: Path) -> None:
    """Open a copy of the database, and run all schema changes of this release on it."""
    try:
        snapshot.copy_to(database, copy)
    except OSError as error:
        raise disk_error("release-file", str(copy), error) from error
    state_machine = open_state_machine(copy, registry.REGISTRY, Logger(level="error"), incarnation="")
    try:
        state_machine.dry_run_schema_steps(state_machine.pending_schema_steps(state_machine.supported_level))
    finally:
        state_machine.close()


def main(arguments: list[str]) -> int:
    """Print one line with the reason if this release cannot be used, and return the exit code."""
    (directory,) = arguments
    try:
        config = settings.load(resolve_root(None, os.environ), os.environ)
        database = config.path("db", "state.db")
        if path_checks.exists(database):
            _try_database(database, Path(directory, "state.db"))
    except Problem as problem:
        sys.stdout.write(f"release {__version__} would not start: {problem.detail}\n")
        return type(problem).exit_code
    return 0
