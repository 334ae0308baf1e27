"""Decides what happens to a VM while it has a task, and whether the task continues. Pure."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.hung_domains import is_hung
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.plan import (
    EndCrashedGuest,
    ObservedVm,
    PowerOff,
    forced_stop,
    has_guest,
    urgent_power_off,
)
from girginosvm.features.vm.vm.on_host.report_diff import build_report
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import decode_task


def cancellation(desired: DesiredVm, observed: ObservedVm, deleted: Collection[str]) -> Problem | None:
    """Return why the task of a VM has to be given up, or None. ``deleted`` has the VMs that are being deleted."""
    assert desired.task is not None
    task = decode_task(desired.task)
    if desired.deletion:
        return Conflict("cancelled", phrase("cancelled because VM {name} is being deleted", name=desired.name))
    if not task.is_cancellable:
        return None
    if desired.task.cancelled_by:
        return Conflict("cancelled", phrase("cancelled by {user}", user=desired.task.cancelled_by))
    if task.waiting_vm in deleted:
        return Conflict("cancelled", phrase("cancelled because the clone is being deleted"))
    if task.ends_with_power_off and _is_stop_requested(desired) and forced_stop(desired, observed):
        return Conflict("cancelled", phrase("cancelled because VM {name} was powered off", name=desired.name))
    return None


def power_off(desired: DesiredVm, observed: ObservedVm) -> PowerOff | EndCrashedGuest | None:
    """Return the power-off that does not wait for any task, or None."""
    if desired.deletion and has_guest(observed.domain):
        return PowerOff("it is being deleted")
    return urgent_power_off(desired, observed)


def may_run(desired: DesiredVm, observed: ObservedVm) -> bool:
    """Whether a task may begin, or be tried again. It needs to know the guest, and some tasks start one."""
    domain = observed.domain
    is_known = domain is None or not (is_hung(domain) or domain.power is PowerState.UNKNOWN)
    return is_known and not observed.host_shuts_down and power_off(desired, observed) is None


def is_pause_outdated(desired: DesiredVm, observed: ObservedVm) -> bool:
    """Whether the log calls a guest paused that runs again."""
    is_running = observed.domain is not None and observed.domain.power is PowerState.RUNNING
    return is_running and desired.reported_state == PowerState.PAUSED


def report(desired: DesiredVm, observed: ObservedVm, node: str) -> ReportVm | None:
    """Return the report on a VM whose task needs the guest left alone.

    A request to stop is done when there is no guest. All others wait for the task. A clone has no state before its
    disks are copied, unless a request waits for one.
    """
    assert desired.task is not None
    if desired.generation == 1 and not decode_task(desired.task).has_handler:
        return None
    if is_pause_outdated(desired, observed) and decode_task(desired.task).holds_guest:  # it is paused again at once
        return None
    runs = has_guest(observed.domain)
    if _is_stop_requested(desired) and not runs:
        return build_report(desired, observed.domain, node=node, observed_generation=desired.generation)
    is_waiting = desired.generation > desired.reported_generation
    step = message("step.task", kind=desired.task.kind) if is_waiting else None
    found = build_report(desired, observed.domain, node=node, step=step)
    # A device that the task is adding does not require a restart.
    return msgspec.structs.replace(
        found, lacks=desired.reported_lacks if runs else "", guest=desired.reported_guest if runs else None
    )


def _is_stop_requested(desired: DesiredVm) -> bool:
    """Whether the newest request is one to stop the VM, and does not precede its task."""
    return desired.is_stopped_during_task and desired.power == "off" and not desired.deletion
