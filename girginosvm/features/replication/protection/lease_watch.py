"""Acts on what happens to leases between two rounds of a reconciler: a renewal begins or fails, or a grant ends."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from girginosvm.core.host.leases import ObservedLease
from girginosvm.features.replication.protection import plan as plans
from girginosvm.features.replication.protection.fence import Fence
from girginosvm.features.replication.protection.plan import DesiredProtection
from girginosvm.features.replication.protection.step_executor import run_step
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue

_INTERVAL_S: Final = 0.5
_SIGN_OF_LIFE_MS: Final = 2000
_OPENING: Final = " opening"  # after the ID of a VM, the subject of the task that opens its interfaces


def active_subjects(queue: WorkQueue) -> frozenset[str]:
    """Return the subjects that have work, with the ID of each VM whose interfaces are being opened."""
    active = queue.active()
    return active | {subject.removesuffix(_OPENING) for subject in active if not queue.is_backing_off(subject)}


class LeaseWatch:
    """Belongs to the reconciler of one fence."""

    def __init__(self, context: NodeContext, fence: Fence) -> None:
        self._context = context
        self._fence = fence
        self._openings_ms: list[int] = []
        self._fresh: set[str] = set()  # IDs of VMs, as the last round or check has seen them

    async def follow(self) -> None:
        """Start a round when the guard has got a first lease, or could not renew one.

        What a round has seen counts, too: it may have acted on a state that began and ended between two checks.
        This also tells the guard that the agent works.
        """
        next_sign_ms = 0
        while True:
            leases, now_ms = await self._context.host.leases.observe(), self._context.clock.monotonic_ms()
            if leases and now_ms >= next_sign_ms:
                await self._context.host.leases.confirm_agent(now_ms)
                next_sign_ms = now_ms + _SIGN_OF_LIFE_MS
            fresh = _fresh_leases(leases, now_ms)
            if fresh != self._fresh:
                self._context.trigger(self._fence.feature)
            self._fresh = fresh
            await asyncio.sleep(_INTERVAL_S)

    async def observe(self) -> tuple[dict[str, ObservedLease], int]:
        """Return the leases on which a round acts, and the time of that look."""
        leases, now_ms = await self._context.host.leases.observe(), self._context.clock.monotonic_ms()
        self._fresh = _fresh_leases(leases, now_ms)
        return leases, now_ms

    def seconds_until_openings(self, now_ms: int) -> list[float]:
        """Return for how long the interfaces of each VM still have to be closed after its takeover."""
        return [(opening_ms - now_ms) / 1000 for opening_ms in self._openings_ms]

    async def opening_is_due_before(self, observation: asyncio.Future[Any]) -> bool:
        """Wait until the storage has answered, or until closed interfaces may open. Returns whether they may."""
        if not self._openings_ms:
            return False
        left_ms = min(self._openings_ms) - self._context.clock.monotonic_ms()
        if left_ms > 0:
            await asyncio.wait([observation], timeout=left_ms / 1000)
        return left_ms <= 0 or not observation.done()

    def open_interfaces(
        self,
        all_desired: Sequence[DesiredProtection],
        leases: dict[str, ObservedLease],
        queue: WorkQueue,
        may_change_lease: Callable[[str], bool],
    ) -> set[str]:
        """Open the interfaces of the VMs whose wait after a takeover has ended. Returns the IDs of these VMs.

        A VM's own task may be waiting for the storage meanwhile, unless it is one that changes the lease. After a
        failure that task tries it again, and reports the error.
        """
        now_ms, opened = self._context.clock.monotonic_ms(), set()
        self._openings_ms = _openings_ms(all_desired, leases, now_ms)
        for desired in all_desired:
            vm = desired.vm
            step = plans.plan_opening(desired, leases.get(vm, ObservedLease()), now_ms)
            if step is not None and not queue.is_backing_off(vm + _OPENING) and may_change_lease(vm):
                queue.keep_running(vm + _OPENING, partial(run_step, self._context, self._fence, desired, step))
                opened.add(vm)
        return opened


def _fresh_leases(leases: dict[str, ObservedLease], now_ms: int) -> set[str]:
    return {vm for vm, lease in leases.items() if lease.is_fresh(now_ms)}


def _openings_ms(all_desired: Sequence[DesiredProtection], leases: dict[str, ObservedLease], now_ms: int) -> list[int]:
    """Return the times at which the last grants end that this node has given for VMs that are now its own."""
    own = (desired for desired in all_desired if desired.has_vm)
    left = (plans.granted_left_ms(desired, leases.get(desired.vm, ObservedLease()), now_ms) for desired in own)
    return [now_ms + left_ms for left_ms in left if left_ms > 0]
