"""Random walks that end in a restore of the center or a recovery of the cluster, with new hosts under old names.

`SEEDS=1 FIRST=n pytest tests/simulation/walk/test_disasters.py -m soak` repeats the walk of a seed.
"""

import os

import pytest

from tests.simulation.walk.disasters import walk_into_disaster

FIRST = int(os.environ.get("FIRST", "1"))


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(FIRST, FIRST + int(os.environ.get("SEEDS", "40"))))
def test_disaster_costs_no_write_and_no_disk(seed):
    """Fails if a wanted disk is deleted, if an old guest writes to it, or if a VM returns with older disks."""
    walk_into_disaster(seed)


def test_one_disaster_costs_no_write_and_no_disk():
    assert any("# restore on" in line or "# recover on" in line for line in walk_into_disaster(1).history)
