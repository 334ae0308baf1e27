"""Decides from the marks of a test whether `make test` runs it, or leaves it to `make soak`."""

from __future__ import annotations

from collections.abc import Set

SYSTEMS = ("machine", "target")
# These marks keep a test in `make test`, although its file is marked `soak`.
_ALWAYS = frozenset({"guard", "smoke"})


def runs_always(marks: Set[str], system: str) -> bool:
    """Return whether `make test` runs the test in this system. One that is for both runs in the target system."""
    first_system = "target" if "target" in marks else "machine"
    return system == first_system and ("soak" not in marks or bool(marks & _ALWAYS))


def is_left_to_soak(marks: Set[str], system: str) -> bool:
    """Return whether the test belongs in this system, and only `make soak` runs it there."""
    return system in marks and not runs_always(marks, system)
