"""The forked runs of an interruption are the same as single runs, and their failures count."""

from functools import partial

import pytest

from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.branches import FailedBranches
from tests.simulation.failover.faults import check_recovery
from tests.simulation.failover.interruption import Interruption
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import SECOND


async def migrate(interruption, directory, cluster):
    vm = await cluster.create_vm()
    cluster.steps.clear()
    cluster.on_step = partial(interruption.after_step, cluster)
    cluster.run(MigrateVm(vm=vm, target=SECOND))
    await cluster.run_for(5)
    await check_recovery(cluster, vm)
    (directory / str(interruption.step)).write_text("\n".join(cluster.steps))


def run_migration(directory, interruption):
    directory.mkdir(exist_ok=True)
    simulate(partial(migrate, interruption, directory))


def test_forked_runs_have_the_steps_of_single_runs(tmp_path):
    # A power failure replaces the node's database, which the parent process still needs.
    Interruption("second-power", 3).check_with_earlier_steps(partial(run_migration, tmp_path / "forked"))
    for step in (1, 2, 3):
        Interruption("second-power", step).check(partial(run_migration, tmp_path / "single"))
    forked, single = (
        {file.name: file.read_text() for file in (tmp_path / name).iterdir()} for name in ("forked", "single")
    )
    assert forked == single
    assert len(set(forked.values())) == 3


def test_failure_of_a_forked_run_fails_the_test_with_its_cause(tmp_path):
    (tmp_path / "2").mkdir()
    with pytest.raises(FailedBranches, match=r"(?s)have failed: \['2'\].*BRANCH=2 .*IsADirectoryError"):
        Interruption("drbd-link", 3).check_with_earlier_steps(partial(run_migration, tmp_path))


def test_branch_variable_repeats_one_step(tmp_path, monkeypatch):
    monkeypatch.setenv("BRANCH", "2")
    Interruption("drbd-link", 3).check_with_earlier_steps(partial(run_migration, tmp_path))
    assert [file.name for file in tmp_path.iterdir()] == ["2"]
