"""Splits the seeds and cases of a simulation between the quick run (`make test`) and `make soak`."""

from __future__ import annotations

import os
from collections.abc import Container, Iterable
from typing import Any

import pytest

# For a test that tries every third step of a procedure from this one on. Together the cases try all steps.
FIRST_STEPS = (1, *(pytest.param(first, marks=pytest.mark.soak) for first in (2, 3)))


def some_seeds(seeds: Iterable[int]) -> list[Any]:
    """Return seeds as parameters. Every run uses each third one, or all if SEEDS asks for a number."""
    stride = 1 if "SEEDS" in os.environ else 3
    return [pytest.param(seed, marks=pytest.mark.soak if n % stride else ()) for n, seed in enumerate(seeds)]


def case_name(case: object) -> str:
    """Return the name of a case, which is a text, a number or a tuple of them."""
    return "-".join(map(str, case)) if isinstance(case, tuple) else str(case)


def with_branches(beginning: str, cases: Iterable[Any], quick: Container[Any] = (), rest: str = "others") -> list[Any]:
    """Return the parameters ``beginning, cases`` for a test with ``Branches``.

    Each case in ``quick`` becomes a test of the quick run. All other cases become one soak test, named ``rest``."""
    cases = list(cases)
    params = [pytest.param(beginning, [case], id=f"{beginning}-{case_name(case)}") for case in cases if case in quick]
    if others := [case for case in cases if case not in quick]:
        params.append(pytest.param(beginning, others, id=f"{beginning}-{rest}", marks=pytest.mark.soak))
    return params
