"""Keeps the leases of the VMs that are prepared on shared pools, and reports whether this node reaches their pools."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.host.leases import ObservedLease
from girginosvm.features.replication.protection import plan as protection_plans
from girginosvm.features.replication.protection.commands import ReportProtected
from girginosvm.features.replication.protection.lease_watch import LeaseWatch
from girginosvm.features.replication.protection.service import NODE_TABLES, PROTECTION_TABLES, REPORT_TABLES
from girginosvm.features.replication.protection.step_executor import remove_lease, run_step
from girginosvm.features.replication.shared_disks import plan as plans
from girginosvm.features.replication.shared_disks.fence import SHARED
from girginosvm.features.replication.shared_disks.load_desired import load_parts
from girginosvm.features.replication.shared_disks.observation import own_parts
from girginosvm.features.replication.shared_disks.plan import Part
from girginosvm.features.replication.shared_disks.reports import ReportSharedPart
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.shared_pool.last_probes import last_probes

_RETRY_S: Final = 0.5
_LEASES: Final = "leases"


class SharedProtectionReconciler:
    """Each VM has a task of its own. No step waits for the storage."""

    name = SHARED.feature
    watched_tables = (
        *("member", "member_vote", "node_away", "ha_policy"),
        *own_vms(*NODE_TABLES, *PROTECTION_TABLES, *REPORT_TABLES, "disk_client", "shared_takeover"),
        *own_vms("vm", "vm_disk", "vm_nic", "vm_migration", "vm_leftover", "ha_vm"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._leases = LeaseWatch(context, SHARED)
        self._asking_since_ms: dict[tuple[str, int], int] = {}  # by VM and epoch
        self._planned: dict[str, tuple[plans.Step, ...]] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until a grant ends, or a lease may be new enough for a protection."""
        context, active = self._context, queue.active()  # first: what is observed may be older than the end of a task
        parts = await context.read(partial(load_parts, node=context.node))
        own_parts(context)[:] = [part for part in parts if not part.is_removed]
        self._planned = {vm: steps for vm, steps in self._planned.items() if vm in active}
        before, self._asking_since_ms = self._asking_since_ms, {}
        if not parts:
            queue.cancel(_LEASES)
            return None
        queue.keep_running(_LEASES, self._leases.follow)
        leases, now_ms = await self._leases.observe()
        waits_s = []
        for part in parts:
            with queue.isolate(f"VM {part.name}"):
                lease, key = leases.get(part.vm, ObservedLease()), (part.vm, part.epoch)
                if plans.asks_standby(part, lease):
                    self._asking_since_ms[key] = before.get(key, now_ms)
                self._start_steps(part, plans.plan(part, lease, self._asking_since_ms.get(key), now_ms), active, queue)
                self._report_if_changed(part, queue, is_open=plans.has_opened(part, lease, now_ms))
                if part.has_vm or part.is_removed:
                    waits_s.append(protection_plans.granted_left_ms(part, lease, now_ms) / 1000)
                if part.awaits_fence or (part.wants_protection and not part.is_protected and lease.is_fresh(now_ms)):
                    waits_s.append(_RETRY_S)
        return min((wait_s for wait_s in waits_s if wait_s > 0), default=None)

    def _start_steps(self, part: Part, steps: tuple[plans.Step, ...], active: frozenset[str], queue: WorkQueue) -> None:
        if queue.is_backing_off(part.vm) and steps != self._planned.get(part.vm):
            queue.cancel(part.vm)  # a guest may be waiting for the new steps
        elif steps and part.vm not in active:
            self._planned[part.vm] = steps
            queue.submit(part.vm, partial(self._run, part, steps))

    async def _run(self, part: Part, steps: tuple[plans.Step, ...]) -> None:
        context, vm = self._context, part.vm
        try:
            for step in steps:
                if isinstance(step, plans.Leave):
                    await remove_lease(context, vm)
                    await context.propose(ReportSharedPart(vm=vm, node=context.node, epoch=part.epoch, has_left=True))
                elif isinstance(step, protection_plans.BeginProtection):  # no copy can have fallen behind meanwhile
                    await context.propose(ReportProtected(vm=vm, node=context.node, epoch=part.epoch))
                else:
                    await run_step(context, SHARED, part, step)
                context.log.info("protection.step", vm=part.name, step=repr(step))
        except NoQuorum, OutcomeUnknown, Unavailable:  # a growing pause could cost the guest its network
            await asyncio.sleep(_RETRY_S)

    def _report_if_changed(self, part: Part, queue: WorkQueue, *, is_open: bool) -> None:
        probes = last_probes(self._context)
        if part.is_removed or not probes.has_asked(part.pools):
            return
        problem = probes.problem(part.pools)
        report = ReportSharedPart(
            vm=part.vm,
            node=self._context.node,
            epoch=part.epoch,
            may_write=part.has_vm and not part.awaits_fence,
            is_open=is_open,
            problem_code=problem.code if problem else "",
            problem=problem.detail[:1000] if problem else "",
        )
        if is_open or part.reported != (report.may_write, report.problem_code):
            queue.keep_running(f"{part.vm} report", partial(self._report, report))

    async def _report(self, report: ReportSharedPart) -> None:
        try:
            await self._context.propose(report)
        except NoQuorum, OutcomeUnknown:  # a growing pause would let commands rely on an old report
            await asyncio.sleep(_RETRY_S)
