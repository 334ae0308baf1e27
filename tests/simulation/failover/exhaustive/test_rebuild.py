"""Each fault after each step of the rebuild of a replicated VM."""

import pytest

from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.test_disk_changes import check_each_step

pytestmark = [pytest.mark.soak, pytest.mark.alone]


@pytest.mark.parametrize("fault", FAULTS)
def test_each_fault_after_each_step_loses_nothing(fault):
    """Fails if two hosts ever answer for the VM, a write is lost, or the guest gets a disk or size that a copy lacks.
    It also fails if the VM does not recover after the repair, or the log then differs from DRBD, volumes, guest or
    bookings."""
    check_each_step("rebuild", fault)
