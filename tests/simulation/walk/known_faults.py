"""Faults of the product that are known and not corrected yet.

Each has the shortest sequence that shows it, which ``test_known_faults.py`` expects to fail, and a condition under
which the walk leaves an action out. Whoever corrects a fault deletes its entry, and the walk then covers it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from tests.simulation.walk.sequences import step


class KnownFault(NamedTuple):
    """``sequence`` is for ``run_sequence``. ``is_met_by`` gets the run, an action and its fields."""

    sequence: Callable[..., Awaitable[None]]
    symptom: str  # a regular expression for one of the violations
    is_met_by: Callable[..., bool]


KNOWN_FAULTS: list[KnownFault] = []


def _known_fault(symptom, is_met_by):
    def register(sequence):
        KNOWN_FAULTS.append(KnownFault(sequence, symptom, is_met_by))
        return sequence

    return register


def _starts_with_unreported_failure(run, action, fields):
    if action != "cut_all_power":
        return False
    node = run.cluster.node(fields["first"])
    listed = [each for each in run.cluster.list("ListReplicas") if each.node == node.name and each.disk != "missing"]
    copies = [run.world.links[each.vm_id].read().copies.get(node.id) for each in listed]
    return any(copy and copy.primary and copy.disk == "missing" for copy in copies)


@_known_fault(r"replicas: web is consistent", _starts_with_unreported_failure)
async def all_hosts_lose_power_before_a_failed_copy_is_reported(run):
    """The VM's node returns first, and starts the VM from its old copy. The copies then differ, and stay separated."""
    await step(run, "PrepareVm", vm="web")
    await run.do("break_disks", node="h1")
    await run.do("cut_all_power", first="h1", seconds=45)
