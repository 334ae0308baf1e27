"""Each fault after each step of a failover by the fast rule."""

import pytest

from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.test_fault_sequences import check_each_step

pytestmark = [pytest.mark.soak, pytest.mark.alone]


@pytest.mark.parametrize("fault", FAULTS)
def test_each_fault_after_each_step_keeps_promises(fault):
    """Fails if two hosts ever answer for the VM, if an acknowledged write is lost, or if the VM does not write again
    within 300 s of the repair. A replicated VM must be protected again by then, too."""
    check_each_step("fast-failover", fault)
