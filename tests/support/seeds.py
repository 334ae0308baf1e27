"""Parameters that split a long simulation into tests. ``tests/simulation/quick_run.toml`` chooses among them."""

from __future__ import annotations

from collections.abc import Container, Iterable
from typing import Any

import pytest

# For a test that tries every twelfth step of a procedure from this one on. Together the cases try all steps.
FIRST_STEPS = [pytest.param(first, marks=() if first % 3 == 1 else pytest.mark.soak) for first in range(1, 13)]


def case_name(case: object) -> str:
    """Return the name of a case, which is a text, a number or a tuple of them."""
    return "-".join(map(str, case)) if isinstance(case, tuple) else str(case)


def with_branches(beginning: str, cases: Iterable[Any], quick: Container[Any] = (), rest: str = "others") -> list[Any]:
    """Return the parameters ``beginning, cases`` for a test with ``Branches``.

    Each case in ``quick`` becomes a test of its own, which the quick run may have.
    All other cases become one soak test, named ``rest``."""
    cases = list(cases)
    params = [pytest.param(beginning, [case], id=f"{beginning}-{case_name(case)}") for case in cases if case in quick]
    if others := [case for case in cases if case not in quick]:
        params.append(pytest.param(beginning, others, id=f"{beginning}-{rest}", marks=pytest.mark.soak))
    return params
