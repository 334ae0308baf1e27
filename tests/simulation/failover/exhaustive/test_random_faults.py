"""A thousand random sequences of faults."""

import pytest

from tests.simulation.failover.planned_moves import simulate
from tests.simulation.failover.test_fault_sequences import cause_random_faults

pytestmark = [pytest.mark.soak, pytest.mark.alone]


@pytest.mark.parametrize("first", range(1000, 2000, 50))
def test_many_random_faults_keep_promises(first):
    for seed in range(first, first + 50):
        print(f"seed {seed}")
        assert len(simulate(cause_random_faults, seed)) == 1
