"""Each known fault still exists. When one is corrected, its test fails until its entry is deleted."""

import re

import pytest

from tests.simulation.walk.known_faults import KNOWN_FAULTS
from tests.simulation.walk.run import BrokenInvariant
from tests.simulation.walk.sequences import run_sequence

__test__ = bool(KNOWN_FAULTS)  # pytest would skip a test without cases, and no test may be skipped


class KnownSymptom(Exception):
    """The sequence has broken the invariant that its fault is known to break."""


@pytest.mark.xfail(raises=KnownSymptom, strict=True, reason="a known fault of the product")
@pytest.mark.parametrize("fault", KNOWN_FAULTS, ids=lambda fault: fault.sequence.__name__)
def test_invariants_hold_after(fault):
    """Fails if the sequence of a known fault breaks no invariant any more, or only others than its symptom names."""
    try:
        run_sequence(fault.sequence)
    except BrokenInvariant as broken:
        if any(re.match(fault.symptom, violation) for violation in broken.violations):
            raise KnownSymptom from broken
        raise
