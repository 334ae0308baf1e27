"""A fault after those steps on a LUN at which an agent knows least. `exhaustive/test_lun.py` tries all steps."""

from __future__ import annotations

import pytest

from tests.simulation.failover.lun_procedures import interrupt_after, steps_of

CASES = [
    ("admission", "n1 ConfirmAdmission", "first-hangs-and-is-accused"),
    ("admission", "n1 BeginAdmission", "first-hangs-and-is-accused"),
    ("admission", "n1 BeginAdmission", "first-is-late-and-accused"),
    ("failover", "n2 luns.preempt", "second-hangs-and-is-accused"),
    ("migration", "n1 CompleteMigration", "first-loses-paths-and-is-accused"),
    ("growth", "n1 luns.fill", "first-is-late-and-accused"),
    ("new-disk", "n1 luns.activate", "first-hangs-and-is-accused"),
]


@pytest.mark.parametrize(("procedure", "step", "fault"), CASES)
def test_fault_after_a_step_keeps_promises(procedure, step, fault):
    """Fails if two guests write or answer, if an old writer writes again, if a write is lost, if a guest can read old
    data, or if a VM does not recover after the repair."""
    steps = [each.partition(" ")[2] for each in steps_of(procedure)]
    interrupt_after(procedure, fault, steps.index(step) + 1)
