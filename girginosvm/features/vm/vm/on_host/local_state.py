"""What only the running agent knows about the VMs of its node."""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans


class LocalState(msgspec.Struct, gc=False):
    """What only this process knows about a VM. A restart loses it, and the steps that it records are repeated."""

    shutdown_generation: int = 0  # the generation in which the guest was asked to shut down
    shutdown_sent_ms: int = 0  # when it was asked last
    seed: object = None  # what the seed was written from
    files_removed: bool = False
    step: str = ""  # the last step that was reported
    failed_generation: int = 0  # the last generation that was reported as failed
    planned_generation: int = 0  # the generation of the current steps
    cancellable_step: plans.Step | None = None  # the current step, if it can be cancelled
    done_generation: int = 0  # the newest generation that was observed as done, reported or not
    paused_generation: int = 0  # the generation in which the guest was last paused on request
    was_running: bool = False  # this process has seen the guest running
    is_resuming: bool = False  # an I/O error had paused it when its last steps were planned
    resumed_ms: int = 0  # when it was resumed after a full disk had paused it
    crashed_generation: int = 0  # the generation in which a crashed guest was last ended
    crashed_ms: int = 0  # when that was
    confirmed_generation: int = 0  # the generation whose request the cluster has confirmed as not too old
    disks_measured: bool = False
    report_generation: int = 0  # the generation that the last report was sent for
    unreported_stop: ObservedDomain | None = None  # the domain after a stop that the cluster does not know of yet
    waiting_since: tuple[int, int] | None = None  # the generation that waits for something unexpected, and since when


class LocalStates:
    """The state of each VM. ``generations`` has the newest generation of each one that a round has read."""

    def __init__(self) -> None:
        self.generations: dict[str, int] = {}
        self._states: dict[str, LocalState] = {}

    def of(self, vm: DesiredVm) -> LocalState:
        """Return the state of a VM."""
        return self._states.setdefault(vm.id, LocalState())

    def known_vms(self) -> frozenset[str]:
        """Return the IDs of all VMs of which anything is known."""
        return frozenset({*self.generations, *self._states})

    def update(self, vms: Collection[DesiredVm], selected: frozenset[str], active: frozenset[str]) -> None:
        """Take the VMs that a round has found of those that it has ``selected``, and forget the others. The state of a
        VM stays while its work is ``active``."""
        generations = {vm.id: vm.generation for vm in vms}
        for gone in selected - generations.keys():
            self.generations.pop(gone, None)
            if gone not in active:
                self._states.pop(gone, None)
        self.generations.update(generations)
