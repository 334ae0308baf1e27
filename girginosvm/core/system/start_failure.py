"""Stores why a process of this node could not start, so that the command line can report it.

Imported by the command line: the standard library only.
"""

from __future__ import annotations

import contextlib
import json
import os
from pathlib import Path
from typing import NamedTuple

PROCESSES = ("raft", "agent")


class StartFailure(NamedTuple):
    """A problem that prevented a process from starting."""

    process: str
    code: str
    detail: str
    hint: str

    @property
    def text(self) -> str:
        """The failure as a sentence, without a capital letter at its beginning."""
        return f"the {self.process} process cannot start: {self.detail} ({self.code})"


def save(directory: Path, failure: StartFailure) -> None:
    """Store the failure below /run/girginosvm. If that fails, it is only in the log."""
    temporary = directory / f"{failure.process}.refusal.new"
    with contextlib.suppress(OSError):
        temporary.write_text(json.dumps(failure), encoding="utf-8")
        temporary.replace(directory / f"{failure.process}.refusal")


def clear(directory: Path, process: str) -> None:
    """Delete the stored failure: the process is running."""
    with contextlib.suppress(OSError):
        (directory / f"{process}.refusal").unlink()


def load(directory: str | os.PathLike[str]) -> StartFailure | None:
    """Return the failure of the first process that could not start, or None. The other processes only wait for it."""
    for process in PROCESSES:
        with contextlib.suppress(OSError, ValueError, TypeError):  # missing, or written by another release
            return StartFailure(*json.loads(Path(directory, f"{process}.refusal").read_text(encoding="utf-8")))
    return None
