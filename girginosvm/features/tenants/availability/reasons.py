"""Decides from the rows of a VM whether it runs, and if not, why. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.core.guests.pauses import ASLEEP, is_harmless, pause_kind
from girginosvm.core.host.host_shutdown import STOP_REASON
from girginosvm.core.host.hung_domains import NOT_RESPONDING
from girginosvm.features.tenants.availability.records import CAUSE_OF, DELETING, NEW, OUR_CAUSES, UP
from girginosvm.state.records import Record

# With these reasons a VM is off because someone has decided so. They last until it runs, or fails to start.
_CHOSEN: Final = ("stopped", "suspended", "shut-down", "stopped-by-operator")
_WITH_GUEST: Final = (UP, "hung", "network")
# What a node says of a domain that it has not seen end.
_LOST_WITH_HOST: Final = ("", "unknown", "no domain on the host")


class VmFacts(Record, frozen=True, kw_only=True):
    """What the database says of a VM. ``state`` and ``detail`` are the state and reason that its node has reported."""

    vm: str
    node: str
    customer: str
    power: str
    state: str
    detail: str
    is_deleting: bool
    is_built: bool
    is_current: bool  # its node has carried out the last request
    has_problem: bool
    has_task: bool
    is_backed_up: bool
    is_migrating: bool
    is_suspended: bool
    is_held: bool  # a restore of the center keeps it off
    is_hung: bool  # its guest answers no probe
    is_closed: bool  # its interfaces have not been opened since its last failover
    has_lost_uplink: bool
    has_blocked_disk: bool  # in a shared pool that is full, or does not answer its node
    is_in_maintenance: bool  # its node is


def is_taken_over(vm: VmFacts) -> bool:
    """Return whether the last thing known of a VM is that a failover or promotion has given it to its node."""
    return (vm.state, vm.detail) == ("stopped", "host failed")


def present_reason(vm: VmFacts, before: str, stop_reason: str, *, level: int) -> str:
    """Return why a VM does not run, or ``UP``. ``before`` is its reason until now, or empty if it had none.

    Below the feature ``level`` 5, only two reasons of a pause count as failures.
    """
    if vm.is_deleting:
        return DELETING
    if vm.state == "running" and vm.detail != NOT_RESPONDING:
        return _while_running(vm, before)
    if _is_new(vm, before):
        return NEW
    if vm.is_suspended:
        return "suspended"
    if vm.detail == NOT_RESPONDING:
        return "not-responding"
    if vm.state == "unknown":
        return "unreadable"
    if vm.state == "paused" and vm.power == "on" and stop_reason:  # a user has paused it
        return "paused-by-operator" if stop_reason == "stopped-by-operator" else stop_reason
    if vm.state == "paused":
        return _after_fault(vm) if level >= 5 and not is_harmless(vm.detail) else _while_paused(vm, before, level)
    return _while_off(vm, before, stop_reason) if vm.power == "off" else _without_guest(vm, before)


def is_starting(vm: VmFacts, reason: str) -> bool:
    """Return whether a VM that is off for none of our causes only waits for its node to start it."""
    is_wanted = vm.power == "on" and not (vm.has_task or vm.is_current)
    return is_wanted and reason in ("stopped", "changed", "suspended", "shut-down")


def _is_new(vm: VmFacts, before: str) -> bool:
    if before != NEW:
        return not before and not vm.is_built
    return not vm.is_built or vm.has_task or (vm.power == "on" and not _has_shut_down(vm))


def _has_shut_down(vm: VmFacts) -> bool:
    return (vm.state, vm.detail) == ("stopped", "shutdown") and vm.is_current and not vm.has_task


def _is_interrupted(before: str) -> bool:
    """Return whether the VM had no running guest already, for a known cause."""
    return before not in _WITH_GUEST and CAUSE_OF.get(before, "unknown") != "unknown"


def _while_running(vm: VmFacts, before: str) -> str:
    if before == "failover" and vm.is_closed:
        return before
    if vm.has_lost_uplink:
        return "network"
    if vm.has_blocked_disk:
        return "storage"
    return "hung" if vm.is_hung else UP


def _after_fault(vm: VmFacts) -> str:
    """Return the reason of a VM whose pause is not harmless."""
    if vm.detail == "watchdog":
        return "hung"
    if pause_kind(vm.detail) == "storage":
        return "storage"
    return "crashed" if pause_kind(vm.detail) == "crash" or vm.detail == "crashed" else "not-responding"


def _while_paused(vm: VmFacts, before: str, level: int) -> str:
    if vm.detail in ("ioerror", "crashed"):
        return "storage" if vm.detail == "ioerror" else "crashed"
    if vm.has_problem and CAUSE_OF.get(before) not in OUR_CAUSES:
        return "start-failed"
    if _is_interrupted(before):
        return before
    if vm.is_migrating or vm.detail == "migration":
        return "migration"
    if vm.has_task or vm.is_backed_up or vm.detail in ("starting up", "shutting down", "snapshot", "save"):
        return "changed"
    is_asleep = vm.detail == ASLEEP if level >= 5 else vm.detail in ("", "watchdog")
    return "asleep" if is_asleep else "paused-by-operator"


def _while_off(vm: VmFacts, before: str, stop_reason: str) -> str:
    """Without a request to stop, the cluster itself has switched the VM off, as after a revert that has failed."""
    if vm.is_held:
        return "held"
    if stop_reason:
        return stop_reason
    if before in (*_WITH_GUEST, "changed"):
        return "shut-down" if vm.detail == "shutdown" else "change-failed"
    return before if _is_interrupted(before) and before not in ("suspended", "held") else "stopped"


def _without_guest(vm: VmFacts, before: str) -> str:
    """Return the reason of a VM that is meant to be on."""
    if is_taken_over(vm):
        return "failover"
    if _has_shut_down(vm):
        return "shut-down"
    if CAUSE_OF.get(before) == "failure" and before not in _WITH_GUEST:
        return before
    if vm.has_problem:
        return "start-failed"
    if before in _CHOSEN:
        return before
    if vm.state == "crashed":
        return "crashed"
    if vm.detail == STOP_REASON:
        return "host-shutdown"
    return before if _is_interrupted(before) else _after_end_of_guest(vm)


def _after_end_of_guest(vm: VmFacts) -> str:
    if vm.detail in _LOST_WITH_HOST:
        return "host-shutdown" if vm.is_in_maintenance else "host-failed"
    if vm.detail == "migrated":
        return "migration"
    return "changed" if vm.has_task or not vm.is_current else "ended"
