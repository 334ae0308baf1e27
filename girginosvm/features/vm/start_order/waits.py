"""Holds the start, reboot or shutdown of a VM back on its node, until it is its turn.

Waits are timed by the host's own clock and kept in memory, so they end without a quorum, too.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from girginosvm.core.host.host_types import PowerState
from girginosvm.core.texts.messages import message
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.vm.start_order.plan import (
    MAX_AWAITED,
    Awaited,
    GuestCheck,
    HeldRequest,
    Progress,
    Turn,
    progress,
)
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans

# The reconciler of VMs plans a waiting VM every few seconds. If it has not done so for this long, the VM has other
# work, or has left.
_ABANDONED_MS: Final = 20_000


@dataclasses.dataclass
class Wait:
    """The wait of one request of a VM. Its times are monotonic. Once it ``is_over``, that request is not held again.

    ``waiting``: the checks whose VMs wait for their own turn, as their nodes have last answered."""

    generation: int
    request: HeldRequest
    began_ms: int
    planned_ms: int = 0
    awaited: tuple[Awaited, ...] = ()
    met_at_ms: dict[GuestCheck, int] = dataclasses.field(default_factory=dict)
    delayed_ms: dict[GuestCheck, int] = dataclasses.field(default_factory=dict)
    waiting: set[GuestCheck] = dataclasses.field(default_factory=set)
    is_over: bool = False

    def note_waiting(self, check: GuestCheck, is_waiting: bool, now_ms: int) -> bool:
        """Stop the time limit for an awaited VM that itself still waits. Returns whether that has changed."""
        was_waiting = check in self.waiting
        if is_waiting or was_waiting:
            self.delayed_ms[check] = now_ms
        (self.waiting.add if is_waiting else self.waiting.discard)(check)
        return is_waiting != was_waiting

    def progress(self, now_ms: int) -> Progress:
        """Return for whom it waits at this time."""
        awaited = tuple(replace(each, is_delayed=True) if each.check in self.waiting else each for each in self.awaited)
        return progress(awaited, self.met_at_ms, self.began_ms, now_ms, self.delayed_ms)


class Waits:
    """The waits of this node's VMs. ``timeouts`` has those that a time limit has ended, until that is reported."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._waits: dict[str, Wait] = {}
        self._in_service: set[str] = set()  # their guests have run here, and were not meant to be off since
        self.timeouts: dict[str, tuple[HeldRequest, tuple[str, ...]]] = {}

    def hold(self, vm: DesiredVm, observed: plans.ObservedVm, steps: tuple[plans.Step, ...]) -> tuple[plans.Step, ...]:
        """Return the steps of a VM. If one of them has to wait for other VMs, they end before it."""
        self._note_guest(vm, observed)
        for position, step in enumerate(steps if vm.turn else ()):
            request, awaited = self._awaited(vm, observed, step)
            if awaited:
                wait = self._continue(vm, request, awaited, observed.now_ms)
                return steps if wait is None else (*steps[:position], wait)
        if vm.id in self._waits and not self._waits[vm.id].is_over:  # nobody is left, or it waits for something else
            del self._waits[vm.id]
            self._context.trigger("start_order")
        return steps

    def present(self) -> dict[str, Wait]:
        """Return the waits that have not ended, by VM."""
        oldest_ms = self._context.clock.monotonic_ms() - _ABANDONED_MS
        return {vm: wait for vm, wait in self._waits.items() if not wait.is_over and wait.planned_ms > oldest_ms}

    def keep_only(self, vms: Collection[str]) -> None:
        """Forget the VMs that have left this node or the start order."""
        self._waits = {vm: wait for vm, wait in self._waits.items() if vm in vms}
        self._in_service.intersection_update(vms)

    def _note_guest(self, vm: DesiredVm, observed: plans.ObservedVm) -> None:
        wait, has_guest = self._waits.get(vm.id), plans.has_guest(observed.domain)
        if vm.turn is None or vm.power == "off" or observed.host_shuts_down:
            self._in_service.discard(vm.id)
        elif has_guest:
            self._in_service.add(vm.id)
        if wait is None:
            return
        is_done = has_guest == (wait.request == "start")
        if is_done or wait.generation != vm.generation or observed.host_shuts_down:
            del self._waits[vm.id]
            self._context.trigger("start_order")

    def _awaited(
        self, vm: DesiredVm, observed: plans.ObservedVm, step: plans.Step
    ) -> tuple[HeldRequest, tuple[Awaited, ...]]:
        """A guest that has crashed, or is restarted for a change, starts again at once."""
        turn, domain = vm.turn or Turn(), observed.domain
        if isinstance(step, plans.Start) and not plans.has_guest(domain):
            is_restart = vm.id in self._in_service or (domain is not None and domain.power is PowerState.CRASHED)
            return "start", () if is_restart or step.is_warm else turn.start
        if vm.power == "off":
            return "shutdown", turn.shutdown if isinstance(step, plans.Shutdown) else ()
        return "reboot", turn.reboot if isinstance(step, plans.Reboot | plans.Shutdown | plans.PowerOff) else ()

    def _continue(
        self, vm: DesiredVm, request: HeldRequest, awaited: tuple[Awaited, ...], log_time_ms: int
    ) -> plans.Wait | None:
        """Begin or continue the wait of a VM. Returns None when it is over."""
        context, now_ms = self._context, self._context.clock.monotonic_ms()
        wait = self._waits.setdefault(vm.id, Wait(vm.generation, request, now_ms))
        if wait.is_over:
            return None
        before, wait.awaited, wait.planned_ms = wait.awaited, awaited, now_ms
        wait.delayed_ms.update((each.check, now_ms) for each in before if each.is_delayed)
        state = wait.progress(now_ms)
        if before != awaited or not state.left:
            context.trigger("start_order")
        if state.left:
            names = ", ".join(each.name for each in state.left[:MAX_AWAITED])
            if not before:
                context.log.info("vm.waits", vm=vm.name, request=request, awaited=names)
            code = "step.stop-order" if request == "shutdown" else "step.start-order"
            return plans.Wait(message(code, vms=names), log_time_ms + state.until_ms - now_ms, is_expected=True)
        wait.is_over = True
        if late := state.late[:MAX_AWAITED]:
            self.timeouts[vm.id] = (request, tuple(each.check.vm for each in late))
            context.log.warning("vm.wait-timeout", vm=vm.name, awaited=", ".join(each.name for each in late))
        return None


@once_per_agent
def waits(context: NodeContext) -> Waits:
    """Return the waits of this agent's VMs."""
    return Waits(context)
