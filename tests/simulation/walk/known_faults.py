"""Faults of the product that are known and not corrected yet.

Each has the shortest sequence that shows it, which ``test_known_faults.py`` expects to fail, and a condition under
which the walk leaves an action out. Whoever corrects a fault deletes its entry, and the walk then covers it.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple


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


def _shrinks_memory_of_guest(run, action, fields):
    if action != "ChangeVm":
        return False
    plans = {plan.name: plan.memory_mb for plan in run.cluster.list("ListPlans")}
    vm = run.find_vm(fields["vm"])
    is_off = vm.state == "stopped" and vm.desired == "off"
    return not is_off and fields.get("memory_mb", plans.get(fields.get("plan"), vm.memory_mb)) < vm.memory_mb


@_known_fault("bookings: 512 MiB of memory are booked, and its VMs have 1024", _shrinks_memory_of_guest)
async def memory_that_a_running_guest_still_has_is_free(run):
    await run.do("ChangeVm", vm="web", memory_mb=512)
