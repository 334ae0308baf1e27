"""Starts, replaces and ends the warm standbys of this node. The VM's own reconciler activates them."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.host.host_types import SeedSpec
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.host.warm_standbys import ObservedWarmStandby, WarmStandbySpec
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.ha.failover.warm_standby_load_desired import Candidate, WarmStandbyRows, load_warm_standbys
from girginosvm.features.replication.protection.service import NODE_TABLES, PROTECTION_TABLES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.host_state import current_taps
from girginosvm.features.vm.vm.on_host.shared_state import warm_standbys
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor

# A warm standby outlasts the protection of its VM by this time. Each absence of a voter ends that of all VMs.
KEEP_MS: Final = 5 * 60_000
# The least time between two starts for one VM, so that a QEMU that keeps ending does not occupy a processor.
_START_INTERVAL_MS: Final = 10_000
# No table shows when interfaces are closed, or when bridges and filters are ready.
_WAIT_S: Final = 2.0
_START: Final = "start "
_END: Final = "end "


class _LocalState(msgspec.Struct):
    """What only this process knows about a VM for which this node may have a warm standby or its files."""

    protected_ms: int  # when it was last seen protected, or first seen at all
    next_start_ms: int = 0
    seed: SeedSpec | None = None  # what the seed was written from


class WarmStandbyReconciler:
    """Keeps a warm standby for each protected VM that this node would take over. QEMUs are started one at a time."""

    name = "warm_standby"
    watched_tables = (
        "network",
        "safeguard",
        *own_vms(*NODE_TABLES, *PROTECTION_TABLES, "disk_client"),
        *own_vms("vm", "vm_disk", "vm_nic", "vm_option", "vm_uefi", "vm_migration", "vm_leftover"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._step_executor = StepExecutor(context)
        self._states: dict[str, _LocalState] = {}
        self._has_observed = False
        self._starts = asyncio.Semaphore(1)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one, or None to wait for a change."""
        context, active = self._context, queue.active()  # first: what is observed may be older than the end of a task
        rows: WarmStandbyRows = await context.read(
            partial(load_warm_standbys, context=context, known=tuple(self._states))
        )
        if self._has_observed and not (rows.candidates or self._states):
            return None
        kvm = await kvm_status(context)
        self._step_executor.acceleration = kvm.acceleration
        standbys, leases = await context.host.warm_standbys.observe(), await context.host.leases.observe()
        warm_standbys(context).usable = frozenset(vm for vm, standby in standbys.items() if not standby.defect)
        # An earlier process may have written a seed, and nothing else.
        for vm in (*rows.candidates, *standbys, *(() if self._has_observed else rows.prepared)):
            self._states.setdefault(vm, _LocalState(context.clock.monotonic_ms()))
        self._has_observed = True
        due = []
        for vm in sorted(self._states):
            candidate = rows.candidates.get(vm)
            is_starting = _START + vm in active and not queue.is_backing_off(_START + vm)
            if is_starting or _END + vm in active or (vm in rows.starting and vm in warm_standbys(context).usable):
                continue
            if reason := self._reason_to_end(candidate, standbys.get(vm), leases.get(vm)):
                queue.submit(_END + vm, partial(self._end, vm, reason if vm in standbys else ""))
            elif candidate and candidate.is_protected and self._needs_start(candidate, standbys.get(vm)):
                due.append(candidate.vm)
        if kvm.is_lost:
            return None
        return await self._start_due([vm for vm in due if _START + vm.id not in active], leases, queue)

    def _reason_to_end(
        self, candidate: Candidate | None, standby: ObservedWarmStandby | None, lease: ObservedLease | None
    ) -> str:
        """Return why the warm standby of a VM has to end now, or an empty text. Without one, only files are left."""
        if candidate is None:
            return "the VM no longer needs it"
        state, now_ms = self._states[candidate.vm.id], self._context.clock.monotonic_ms()
        if candidate.is_protected:
            state.protected_ms = now_ms
        if standby is None:
            return ""
        if self._context.host_shutdown.has_begun():
            return "the host shuts down"
        if not _is_closed(candidate.vm, lease):
            return "its interfaces are not closed"
        if now_ms - state.protected_ms >= KEEP_MS:
            return "the VM is not protected"
        return standby.difference(self._spec(candidate))

    def _needs_start(self, candidate: Candidate, standby: ObservedWarmStandby | None) -> bool:
        return standby is None or self._states[candidate.vm.id].seed != self._step_executor.seed_spec(candidate.vm)

    async def _start_due(
        self, vms: list[DesiredVm], leases: dict[str, ObservedLease], queue: WorkQueue
    ) -> float | None:
        """Start the warm standbys of those VMs whose network is ready. Returns the seconds until the others may be."""
        host = self._context.host
        if not vms or self._context.host_shutdown.has_begun():
            return None
        bridges = await host.bridges.up_names()
        taps = current_taps(tuple(vms), await host.filter.observe())
        for vm in vms:
            has_network = all(nic.bridge in bridges and nic.tap in taps for nic in vm.nics)
            may_start = self._context.clock.monotonic_ms() >= self._states[vm.id].next_start_ms
            if has_network and may_start and _is_closed(vm, leases.get(vm.id)):
                queue.submit(_START + vm.id, partial(self._start, vm.id))
        return _WAIT_S

    async def _start(self, vm: str) -> None:
        """Write the seed, and start QEMU unless it runs with this seed. The VM may have come here meanwhile."""
        context = self._context
        async with self._starts, warm_standbys(context).lock(vm):
            candidate, state = (await self._load(vm)).candidates.get(vm), self._states.get(vm)
            if candidate is None or state is None or not candidate.is_protected or context.host_shutdown.has_begun():
                return
            if not _is_closed(candidate.vm, (await context.host.leases.observe()).get(vm)):
                return
            seed = self._step_executor.seed_spec(candidate.vm)
            await context.host.seeds.ensure(seed)
            await context.host.warm_standbys.ensure(self._spec(candidate))
            state.seed, state.next_start_ms = seed, context.clock.monotonic_ms() + _START_INTERVAL_MS
            warm_standbys(context).usable |= {vm}
            context.log.info("warm-standby.ready", vm=candidate.vm.name)

    async def _end(self, vm: str, reason: str) -> None:
        """End a warm standby, if ``reason`` says that there is one. Delete its files when this node needs none."""
        context = self._context
        async with warm_standbys(context).lock(vm):
            rows = await self._load(vm)
            is_unused = vm not in rows.candidates and vm not in rows.in_use
            if is_unused and (reason or not await context.host.domains.observe((vm,))):
                await self._step_executor.remove_host_files(vm)  # first: its domain shows that they are left
            if reason:
                await context.host.warm_standbys.remove(vm)
                warm_standbys(context).usable -= {vm}
                context.log.info("warm-standby.ended", vm=vm, reason=reason)
            if vm not in rows.candidates:
                del self._states[vm]

    async def _load(self, vm: str) -> WarmStandbyRows:
        return await self._context.read(lambda reader: load_warm_standbys(reader, self._context, vm))

    def _spec(self, candidate: Candidate) -> WarmStandbySpec:
        return WarmStandbySpec(self._step_executor.domain_spec(candidate.vm), candidate.variables)


def _is_closed(vm: DesiredVm, lease: ObservedLease | None) -> bool:
    """Whether no frame passes any tap of the VM."""
    spec = None if lease is None else lease.spec
    return spec is not None and spec.closed and {nic.tap for nic in vm.nics} <= set(spec.taps)
