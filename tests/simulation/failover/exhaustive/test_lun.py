"""Each fault after each step of each procedure on a LUN."""

import pytest

from tests.simulation.failover.lun_procedures import FAULTS, PROCEDURES, check_each_step

pytestmark = [pytest.mark.soak, pytest.mark.alone]
# The second node has a part only in these.
CASES = [
    (procedure, fault)
    for procedure in PROCEDURES
    for fault in FAULTS
    if fault.startswith("first") or procedure in ("failover", "migration")
]


@pytest.mark.parametrize(("procedure", "fault"), CASES)
def test_each_fault_after_each_step_keeps_promises(procedure, fault):
    """Fails if two guests write or answer, if an old writer writes again, if a write is lost, if a guest can read old
    data, or if a VM does not recover after the repair."""
    check_each_step(procedure, fault)
