"""Which failpoints tests use in every run."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

# Each kill costs the start of a process and often of a cluster. Of this many failpoints in a row, every run uses one.
STRIDE = 3


def kill_points(points: Sequence[str]) -> list[Any]:
    """Return failpoints as parameters of a test. Every run uses some of them, and `make soak` the others."""
    return [pytest.param(point, marks=marks_of(point, points)) for point in points]


def marks_of(point: str, points: Sequence[str]) -> tuple[Any, ...]:
    """Return the mark ``soak``, unless every run uses this failpoint.

    Between the end of a step and the beginning of the next one nothing happens, so a kill before a step leaves the same
    as one after the previous step. Of the others, every run uses the middle one and each third from there.
    """
    distinct = [other for other in points if not _repeats_another(other, points)]
    middle = len(distinct) // 2
    return () if point in distinct[middle % STRIDE :: STRIDE] else (pytest.mark.soak,)


def _repeats_another(point: str, points: Sequence[str]) -> bool:
    step, _, side = point.rpartition(":")
    return side == "before" and f"{step}:after" in points
