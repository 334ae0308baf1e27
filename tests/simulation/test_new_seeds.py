"""New seeds are drawn for the time and in the number that the environment asks for, and each can be repeated."""

import itertools

import pytest

from tests.simulation.new_seeds import Round, plan_rounds
from tests.simulation.replay_seed import run_with_hash_seeds


def test_rounds_are_short_and_add_up_to_the_time_and_number_that_are_asked_for():
    for environment, minutes, count in (
        ({}, 5, 1),
        ({"RANDOM_MINUTES": "", "SEEDS": "", "FIRST": ""}, 5, 1),
        ({"RANDOM_MINUTES": "600.5"}, 600.5, 1),
        ({"SEEDS": "1000"}, 5, 1000),
        ({"SEEDS": "26", "RANDOM_MINUTES": "0"}, 0, 26),
    ):
        rounds = plan_rounds(environment)
        assert sum(each.seconds for each in rounds) == pytest.approx(minutes * 60)
        assert sum(each.count for each in rounds) >= count
        assert all(each.seconds <= 60 and 1 <= each.count <= 25 and each.first is None for each in rounds)


def test_round_draws_new_seeds_until_it_has_had_its_time_and_its_number():
    by_time, by_number = (list(each.seeds(itertools.count().__next__)) for each in (Round(10, 1), Round(0, 7)))
    assert (len(by_time), len(by_number), len({*by_time, *by_number})) == (10, 7, 17)


def test_first_gives_exactly_the_seeds_that_are_asked_for():
    for environment, seeds in (({"FIRST": "0"}, [0]), ({"FIRST": "1000", "SEEDS": "60"}, list(range(1000, 1060)))):
        assert [seed for each in plan_rounds(environment) for seed in each.seeds()] == seeds


def test_bad_value_is_refused_with_the_name_of_its_variable():
    bad = {"RANDOM_MINUTES": ("five", "-1", "nan", "inf"), "SEEDS": ("0", "1.5", "1e3"), "FIRST": ("x", "-1")}
    for name, texts in bad.items():
        for text in texts:
            with pytest.raises(ValueError, match=f"{name}={text}: expected a"):
                plan_rounds({name: text})


@pytest.mark.soak
def test_seed_gives_the_same_faults_and_steps_in_other_processes():
    code = """
from tests.simulation.failover.planned_moves import simulate
from tests.simulation.failover.test_fault_sequences import cause_random_faults
async def scenario(cluster):
    await cause_random_faults(cluster)
    print(*cluster.steps, sep="\\n")
simulate(scenario, 987654321012)
"""
    first, second = run_with_hash_seeds(code)
    assert first == second
    assert first.count("\n") > 25
