"""Faults of the product that are known and not corrected yet.

Each has the shortest sequence that shows it, which ``test_known_faults.py`` expects to fail, and a condition under
which the walk leaves an action out. Whoever corrects a fault deletes its entry, and the walk then covers it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple


class KnownFault(NamedTuple):
    """``sequence`` is for ``run_sequence``. ``is_met_by`` gets the run, an action and its fields."""

    sequence: Callable[..., Awaitable[None]]
    symptom: str  # a regular expression for one of the violations
    is_met_by: Callable[..., bool]


KNOWN_FAULTS: list[KnownFault] = []


def _known_fault(symptom, is_met_by):
    def register(sequence):
        KNOWN_FAULTS.append(KnownFault(sequence, symptom, is_met_by))
        return sequence

    return register
