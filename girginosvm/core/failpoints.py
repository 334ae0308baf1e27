"""Failpoints: crash the process at a named step, for tests.

Every step that leaves the process is surrounded by ``failpoint("<driver>.<method>:before")`` and ``:after``. Without
``GIRGINOSVM_POINTS_*`` in the environment, ``failpoint`` does nothing. The variables are:

* ``GIRGINOSVM_POINTS_KILL=<process>/<name>[#n]``: kill the process (SIGKILL) when it reaches this failpoint for the
  n-th time.
* ``GIRGINOSVM_POINTS_FUSE=FILE``: kill the process at the failpoint whose name FILE contains, and delete FILE first.
  This works once, so a test can crash the same node many times.
* ``GIRGINOSVM_POINTS_LOG=FILE``: append the name of every failpoint that is reached to FILE.

The crash tests collect all failpoints from the source, and fail if one is not covered.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable

_hit_counts: dict[str, int] = {}
_reach: Callable[[str], None] | None = None


def _triggered_once(one_shot_file: str, point: str) -> bool:
    """Return whether the file names this failpoint, and delete it in that case."""
    try:
        with open(one_shot_file, encoding="utf-8") as file:
            if file.read() != point:
                return False
        os.unlink(one_shot_file)
    except FileNotFoundError:
        return False
    return True


def _make_failpoint(process: str, log_file: str, kill: str, one_shot_file: str) -> Callable[[str], None]:
    kill_at, _, hit = kill.partition("#")

    def reach(name: str) -> None:
        point = f"{process}/{name}"
        _hit_counts[point] = _hit_counts.get(point, 0) + 1
        if log_file:
            with open(log_file, "a", encoding="utf-8") as out:
                out.write(point + "\n")
        is_due = point == kill_at and _hit_counts[point] == int(hit or 1)
        if (one_shot_file and _triggered_once(one_shot_file, point)) or is_due:
            os.kill(os.getpid(), signal.SIGKILL)

    return reach


def failpoint(name: str) -> None:
    """Mark a step at which a test can crash this process."""
    if _reach is not None:
        _reach(name)


def enable_failpoints(process: str) -> None:
    """Read the variables. ``process`` (``raft``, ``agent``) is the first part of the names of the failpoints."""
    global _reach  # noqa: PLW0603 - set once for each process
    variables = [os.environ.get(f"GIRGINOSVM_POINTS_{name}", "") for name in ("LOG", "KILL", "FUSE")]
    _reach = _make_failpoint(process, *variables) if any(variables) else None
