"""Changes the planned steps of a VM that a user has paused, or whose saved memory is being loaded. Pure."""

from __future__ import annotations

from girginosvm.core.host.host_types import PowerState
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.plan import Done, ObservedVm, Pause, Start, Step, Wait, has_guest


def adjust(
    desired: DesiredVm, observed: ObservedVm, steps: tuple[Step, ...], *, has_paused: bool = False
) -> tuple[Step, ...]:
    """Return the steps to take in place of ``steps``. ``has_paused``: the guest was paused in this generation."""
    domain, last = observed.domain, steps[-1]
    reason = domain.reason if domain and domain.power is PowerState.PAUSED else ""
    if desired.saved_memory and reason == "migration" and isinstance(last, Wait) and last.message.code == "step.paused":
        # libvirt gives loaded memory this reason. A hibernated VM is in no migration.
        return (*steps[:-1], Start("its saved memory is loaded"), Done())
    if not desired.is_paused or desired.power != "on" or desired.deletion or observed.host_shuts_down:
        return steps
    # QEMU opens the disks of a guest that has moved only when the guest runs. So it runs for a moment.
    must_open_disks = desired.reported_generation < desired.moved_generation and not has_paused
    if not has_guest(domain) or (reason == "user" and not must_open_disks):
        return tuple(step for step in steps if not isinstance(step, Start))
    runs = not reason or any(isinstance(step, Start) for step in steps)
    return (*steps[:-1], Pause(), last) if runs and isinstance(last, Done) else steps
