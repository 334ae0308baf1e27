"""Database and host agree after random operations and faults. `make sim SEEDS=n` runs more; a failing seed replays
exactly."""

import os

import pytest

from tests.simulation.random_operations import run_random_operations

FIRST, COUNT = int(os.environ.get("FIRST", "1")), int(os.environ.get("SEEDS", "25"))


@pytest.mark.parametrize("seed", range(FIRST, FIRST + COUNT))
def test_database_and_host_converge_after_random_faults(seed: int) -> None:
    assert run_random_operations(seed) == []


def test_seed_replays_exactly() -> None:
    reports: tuple[list[str], list[str]] = ([], [])
    for report in reports:
        run_random_operations(7, report.append)
    assert reports[0] == reports[1]
    assert len(reports[0]) > 20
