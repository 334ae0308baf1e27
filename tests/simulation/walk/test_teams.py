"""In random walks, a team changes and sees the VMs of its projects, and no others."""

import pytest

from tests.simulation.walk.teams import GRANT_COMMANDS, walk_with_team
from tests.simulation.walk.test_vm_restores import ACTIONS


def test_team_stays_within_its_projects():
    run = walk_with_team(1, steps=30)
    assert run.accepted & run.refused
    assert set(GRANT_COMMANDS) <= run.world.succeeded


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 5))
def test_team_stays_within_its_projects_among_backups_and_restores(seed):
    run = walk_with_team(seed, steps=60, extra=ACTIONS)
    assert run.accepted & run.refused
