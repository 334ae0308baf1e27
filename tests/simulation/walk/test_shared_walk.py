"""The invariants hold in random walks on Ceph, NFS and a LUN, with failovers, backups, recoveries, imports and exports.

`SEEDS=1 FIRST=n pytest tests/simulation/walk/test_shared_walk.py -m soak` repeats the long walk of a seed.
"""

from __future__ import annotations

import os

import pytest

from tests.simulation.walk.backups import BACKUP_COMMANDS, BACKUP_INCIDENTS
from tests.simulation.walk.exports import EXPORT_COMMANDS
from tests.simulation.walk.imports import IMPORT_COMMANDS
from tests.simulation.walk.luns import LUN_ACTIONS
from tests.simulation.walk.recoveries import RECOVERY_COMMANDS
from tests.simulation.walk.shared_pools import SHARED_ACTIONS
from tests.simulation.walk.vm_restores import RESTORE_COMMANDS
from tests.simulation.walk.walk import walk

FIRST = int(os.environ.get("FIRST", "1"))
ACTIONS = SHARED_ACTIONS | RECOVERY_COMMANDS
# The seeds take turns with these, since all of them together would crowd the changes of VMs out.
FURTHER = ({}, BACKUP_COMMANDS | BACKUP_INCIDENTS | RESTORE_COMMANDS, {}, EXPORT_COMMANDS | IMPORT_COMMANDS)


def test_invariants_hold_in_short_walk():
    assert "RecordClients" in walk(2, steps=15, extra=ACTIONS, has_shared_pools=True).world.succeeded


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(FIRST, FIRST + int(os.environ.get("SEEDS", "12"))))
def test_invariants_hold_in_long_walk(seed):
    """Fails if a step leaves a shared disk without its last write, or one that no list has. See `Run.settle`."""
    walk(seed, steps=40, extra=ACTIONS | FURTHER[seed % len(FURTHER)], has_shared_pools=True)


def test_invariants_hold_in_short_walk_on_a_lun():
    assert "MigrateVm" in walk(2, steps=15, extra=ACTIONS | LUN_ACTIONS, has_lun=True).world.succeeded


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(FIRST, FIRST + int(os.environ.get("SEEDS", "12"))))
def test_invariants_hold_in_long_walk_on_a_lun(seed):
    """Fails if a disk loses its last write, or if a volume stays unfinished, or is active without a row."""
    walk(seed, steps=40, extra=ACTIONS | LUN_ACTIONS | FURTHER[seed % len(FURTHER)], has_lun=True)
