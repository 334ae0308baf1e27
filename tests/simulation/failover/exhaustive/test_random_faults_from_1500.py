"""A quarter of a thousand random sequences of faults. In one file they would take more than 15 minutes."""

import pytest

from tests.simulation.failover.planned_moves import simulate
from tests.simulation.failover.test_fault_sequences import cause_random_faults

pytestmark = [pytest.mark.soak, pytest.mark.alone]


@pytest.mark.parametrize("seed", range(1500, 1750))
def test_many_random_faults_keep_promises(seed):
    assert len(simulate(cause_random_faults, seed)) == 1
