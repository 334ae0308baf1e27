"""The invariants hold after each step of random walks over all commands that change VMs.

`SEEDS=1 FIRST=n pytest tests/simulation/walk/test_walk.py -m "not soak"` repeats the walk of a seed.
"""

import os

import pytest

from girginosvm.features.registry import REGISTRY
from tests.simulation.replay_seed import run_with_hash_seeds
from tests.simulation.walk.actions import COMMANDS, INCIDENTS
from tests.simulation.walk.backups import BACKUP_COMMANDS, BACKUP_REPORTS
from tests.simulation.walk.balancing import BALANCE_COMMANDS, BALANCE_REPORTS
from tests.simulation.walk.exports import EXPORT_COMMANDS
from tests.simulation.walk.imports import IMPORT_COMMANDS, IMPORT_REPORTS
from tests.simulation.walk.lone_boots import LONE_BOOTS
from tests.simulation.walk.luns import LUN_REPORTS
from tests.simulation.walk.other_commands import LEFT_OUT, SENT_BY_NODES
from tests.simulation.walk.rare_reports import SEQUENCES, reached_by
from tests.simulation.walk.recoveries import RECOVERY_COMMANDS
from tests.simulation.walk.shared_pools import SHARED_REPORTS
from tests.simulation.walk.teams import GRANT_COMMANDS
from tests.simulation.walk.vm_restores import RESTORE_COMMANDS, RESTORE_REPORTS
from tests.simulation.walk.walk import search, walk

CI_SEEDS = range(3, 7)
# Events that tell apart the ways in which one command can succeed.
RESULTS = {"vm.migrated", "vm.disks-moved", "vm.migration-failed", "vm.failed-over", "vm.task-failed", "vm.paused"}
FIRST = int(os.environ.get("FIRST", CI_SEEDS.start))
SEEDS = range(FIRST, FIRST + int(os.environ.get("SEEDS", len(CI_SEEDS))))


@pytest.mark.parametrize("seed", SEEDS)
def test_invariants_hold_in_short_walk(seed):
    assert walk(seed, extra=LONE_BOOTS).world.succeeded


@pytest.mark.soak
def test_every_action_succeeds():
    """Fails if an action of the walk never succeeds, so that the invariants say nothing about it.

    No single walk reaches every action, so each one looks for those that are still missing."""
    missing = {*COMMANDS, *INCIDENTS, "join_host"}
    for number in range(20):
        if missing:
            missing -= search(CI_SEEDS.start + number, missing)
            print(f"missing after walk {number + 1}: {sorted(missing)}")
    assert missing == set()


@pytest.mark.soak
def test_every_report_and_result_occurs():
    """Fails if a command of the nodes, or one of the results of a command, never occurs under the invariants."""
    assert {*SENT_BY_NODES, *RESULTS}.difference(*map(reached_by, SEQUENCES)) == set()


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(101, 110))
def test_invariants_hold_in_long_walk(seed):
    """Fails if, after one of 200 random steps, an operation does not end, the cluster's lists or bookings differ from
    the hosts, or a disk loses its last write. The other checks of `Run.settle` apply, too."""
    walk(seed, steps=200, extra=LONE_BOOTS)


def test_every_command_is_in_the_walk_or_has_a_reason():
    features = {
        feature.name: [kind.action.name for kind in feature.actions if kind.action.name in REGISTRY.commands]
        for feature in REGISTRY.features
    }
    left_out = [command for names in LEFT_OUT.values() for name in names for command in features.get(name, [name])]
    of_backups = [*BACKUP_COMMANDS, *BACKUP_REPORTS, *RESTORE_COMMANDS, *RESTORE_REPORTS, *EXPORT_COMMANDS]
    of_backups += [*IMPORT_COMMANDS, *IMPORT_REPORTS, *RECOVERY_COMMANDS, "PromoteVm", *SHARED_REPORTS]
    of_backups += [*BALANCE_COMMANDS, *BALANCE_REPORTS, "FenceNode", *LUN_REPORTS]
    assert sorted([*COMMANDS, *SENT_BY_NODES, *of_backups, *GRANT_COMMANDS, *left_out]) == sorted(REGISTRY.commands)


def test_seed_gives_the_same_steps_in_other_processes():
    code = "from tests.simulation.walk.walk import walk; print(*walk(1, steps=15).history, sep='\\n')"
    first, second = run_with_hash_seeds(code)
    assert first == second
    assert first.count("settle()") > 15
