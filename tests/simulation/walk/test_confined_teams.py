"""In random walks, neither a tenant nor a team undoes what an operator has decided."""

import pytest

from tests.simulation.walk.confined_users import walk_with_confined_users


def test_decisions_of_an_operator_hold():
    run = walk_with_confined_users(1, steps=8)
    assert run.accepted == {"tenant", "team"}


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 4))
def test_decisions_of_an_operator_hold_in_long_walks(seed):
    decisions = {"is_suspended", "is_limited", "is_blocked"}
    assert walk_with_confined_users(seed, steps=40, decisions=decisions).met >= decisions
