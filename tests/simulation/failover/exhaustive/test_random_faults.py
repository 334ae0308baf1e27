"""Random sequences of faults: the seeds that have failed before, and new seeds for some minutes.

`RANDOM_MINUTES=30` sets the time. `SEEDS=1000` asks for at least that many new seeds, as a release needs.
`SEEDS=1 FIRST=n` repeats one seed. A seed gives the same sequence only as long as the code takes the same steps.
"""

import os
import sys

import pytest

from tests.simulation.failover.planned_moves import simulate
from tests.simulation.failover.test_fault_sequences import cause_random_faults
from tests.simulation.new_seeds import plan_rounds

FAILED_SEEDS = [1943]
ROUNDS = plan_rounds(os.environ)
FILE = "tests/simulation/failover/exhaustive/test_random_faults.py"


def check(seed):
    assert len(simulate(cause_random_faults, seed)) == 1


@pytest.mark.parametrize("seed", FAILED_SEEDS)
def test_seed_that_has_failed_keeps_promises(seed):
    """Fails if two hosts ever answer for the VM, if an acknowledged write is lost, or if the VM is not protected and
    writing again within 300 s of the repair."""
    check(seed)


@pytest.mark.soak
@pytest.mark.parametrize("number", range(len(ROUNDS)))
def test_new_seeds_keep_promises(number, capfd):
    """Fails if two hosts ever answer for the VM, if an acknowledged write is lost, or if the VM is not protected and
    writing again within 300 s of the repair."""
    for seed in ROUNDS[number].seeds():
        with capfd.disabled():  # so that the seed is known even if the simulation hangs
            print(f"seed {seed}", file=sys.stderr, flush=True)
        try:
            check(seed)
        except BaseException as error:
            error.add_note(f"To repeat seed {seed}: SEEDS=1 FIRST={seed} .venv/bin/python -m pytest {FILE} -m soak")
            error.add_note(f"Add {seed} to FAILED_SEEDS in that file, so that each later run tries it.")
            raise
