"""Builds a node's report on a VM, and decides whether it contains anything new. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Problem
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import is_hung, not_responding
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.stored_messages import as_value, shorten
from girginosvm.core.texts.stored_texts import as_sentence
from girginosvm.features.vm.vm.desired_state import DesiredVm, RunningGuest, VmSize
from girginosvm.features.vm.vm.on_host.plan import ObservedVm, changes_at_restart, guest_lacks, has_guest
from girginosvm.features.vm.vm.reports import ReportVm

# After these errors the request is still pending: the host has not refused it.
TRANSIENT_ERRORS: Final = frozenset(
    {"libvirt-timeout", "libvirt-unreachable", "program-timeout", "start-unsure", "vm-not-responding"}
)


def build_report(
    vm: DesiredVm,
    domain: ObservedDomain | None,
    *,
    node: str,
    step: Message | None = None,
    observed_generation: int = 0,
    problem: Problem | None = None,
    disks_never_created: tuple[int, ...] = (),
) -> ReportVm:
    """Describe a VM as it was observed. ``observed_generation`` is the generation that this observation has confirmed;
    0 keeps the reported one. A problem ends the VM's operation as failed, except a transient one."""
    if problem is None and is_hung(domain):
        problem = not_responding(vm.name)
    is_transient = problem is not None and problem.code in TRANSIENT_ERRORS
    if problem is not None and is_transient:
        step = message("step.again", why=as_value(problem.detail, problem.detail_message))
    processor = _processor(vm, domain)
    return ReportVm(
        vm=vm.id,
        node=node,
        state=domain.power.value if domain else ("gone" if vm.deletion else PowerState.STOPPED.value),
        reason=(domain.reason if domain else "no domain on the host")[:500],
        step=as_sentence(step)[:500] if step else "",
        step_message=shorten(step, 500) if step else None,
        observed_generation=observed_generation or vm.reported_generation,
        reboots=vm.reboot_requests if observed_generation else vm.reported_reboots,
        acceleration=domain.acceleration.value if domain and domain.acceleration else "",
        agent=bool(domain and domain.agent_connected),
        problem=problem.detail[:1000] if problem else "",
        problem_code=problem.code if problem else "",
        problem_message=problem.reported_message if problem else None,
        failed_generation=vm.generation if problem and not is_transient else 0,
        stopped_generation=vm.generation if step and domain is None and vm.power == "off" else 0,
        disks_never_created=disks_never_created,
        lacks=guest_lacks(vm, domain) if vm.is_changeable else "",
        guest=_running_guest(vm, domain),
        processor=None if processor == vm.reported_processor else processor,
        guest_size=_guest_size(
            vm, domain, is_current=max(observed_generation, vm.reported_generation) >= vm.generation
        ),
    )


def _processor(vm: DesiredVm, domain: ObservedDomain | None) -> GuestProcessor | None:
    """Return the processor to report, or None.

    Below feature level 5 no node reports the features that only some machine types get. They are left out of the
    guest's, too, since the guest could otherwise not even move to an equal host."""
    guest, host = domain.processor if domain and domain.managed and vm.reports_processor else None, vm.reported_host
    if guest and host and host.features and host.acceleration == guest.acceleration:
        return guest.without(set(guest.features.split()).difference(host.features))
    return guest


def _running_guest(vm: DesiredVm, domain: ObservedDomain | None) -> RunningGuest | None:
    """Describe a guest that needs a restart. None if it needs none, or if the sizes of guests are not reported."""
    changes = changes_at_restart(vm, domain) if vm.booked is not None else ()
    return RunningGuest(domain.vcpu, domain.memory_bytes, changes) if domain and changes else None


def _guest_size(vm: DesiredVm, domain: ObservedDomain | None, *, is_current: bool) -> VmSize | None:
    """Return the size of the guest if reporting it changes what is booked, or else None."""
    if vm.booked is None or (domain is not None and domain.power is PowerState.UNKNOWN):
        return None
    guest = VmSize(domain.vcpu, domain.memory_bytes) if domain and has_guest(domain) else VmSize()
    needed = guest.at_least(VmSize(vm.vcpu, vm.memory_bytes) if is_current else vm.booked)
    return None if needed == vm.booked else guest


def has_changed(vm: DesiredVm, report: ReportVm, last_step: str) -> bool:
    """Whether a report differs from the database, or has another step than the last report."""
    before = (
        vm.reported_state,
        vm.reported_reason,
        vm.reported_generation,
        vm.reported_reboots,
        vm.reported_acceleration,
        vm.reported_agent,
        vm.reported_problem,
        vm.reported_lacks,
        vm.reported_guest,
    )
    now = (
        report.state,
        report.reason,
        report.observed_generation,
        report.reboots,
        report.acceleration,
        report.agent,
        report.problem,
        report.lacks,
        report.guest,
    )
    has_news = report.processor is not None or report.guest_size is not None
    return now != before or has_news or bool(report.step and report.step != last_step)


def disks_never_created(desired: DesiredVm, observed: ObservedVm) -> tuple[int, ...]:
    """The numbers of the disks that were never created, for a VM that is deleted before it was ready. If a VM was ready
    before, a missing disk may return with its pool, and is not in the list."""
    if not desired.deletion or desired.reported_generation:
        return ()
    return tuple(disk.number for disk in desired.disks if disk.path not in observed.volumes)
