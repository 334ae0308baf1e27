"""Measures the processor time of a command with all processes that it starts.

A parent does not learn the time of processes that end with their pid namespace, as those of virtual hosts do. A control
group counts them, too. It needs root; without root the time stays unknown.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Sequence
from pathlib import Path

_ROOTS = (Path("/sys/fs/cgroup/unified"), Path("/sys/fs/cgroup"))  # version 2, beside version 1 or alone
_VARIABLE = "TEST_CGROUP"


def parent_of_groups() -> Path:
    """Return the directory for the control groups that a test creates, so that their time counts for the test."""
    if _VARIABLE in os.environ:
        return Path(os.environ[_VARIABLE])
    return next((path for path in _ROOTS if (path / "cgroup.procs").exists()), _ROOTS[-1])


class ProcessorTime:
    """A control group for the processes of one file of tests, for the time of a ``with`` block."""

    def __init__(self, name: str) -> None:
        self._group = parent_of_groups() / f"girginosvm-soak-{os.getpid()}-{name}"
        self._is_counting = False

    def __enter__(self) -> ProcessorTime:
        with contextlib.suppress(OSError):
            self._group.mkdir()
            # Hosts with systemd need the controllers. A group that hands them on can have no processes of its own.
            controllers = (self._group / "cgroup.controllers").read_text().split()
            (self._group / "cgroup.subtree_control").write_text(" ".join(f"+{name}" for name in controllers))
            (self._group / "tests").mkdir()
            self._is_counting = True
        return self

    def __exit__(self, *_: object) -> None:
        """End the processes that the tests have left running, and remove the group."""
        with contextlib.suppress(OSError):
            (self._group / "cgroup.kill").write_text("1")
            deadline = time.monotonic() + 10
            while "populated 1" in (self._group / "cgroup.events").read_text() and time.monotonic() < deadline:
                time.sleep(0.02)
        for folder, _folders, _files in os.walk(self._group, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)

    def command(self, arguments: Sequence[str]) -> list[str]:
        """Return the command line that runs a command in the group."""
        script = f'echo $$ >"$0/tests/cgroup.procs" && export {_VARIABLE}="$0" && exec "$@"'
        return [*(("sh", "-c", script, str(self._group)) if self._is_counting else ()), *arguments]

    def seconds(self) -> float | None:
        """Return the time so far; None if it is not known."""
        if not self._is_counting:
            return None
        counters = dict(line.split() for line in (self._group / "cpu.stat").read_text().splitlines())
        return int(counters["usage_usec"]) / 1e6
