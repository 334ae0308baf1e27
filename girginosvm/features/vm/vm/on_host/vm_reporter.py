"""Tells the cluster what this node observes of its VMs."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.errors import Problem
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import NOT_RESPONDING, is_hung
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host.local_state import LocalStates
from girginosvm.features.vm.vm.on_host.report_diff import build_report, has_changed
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.reports import ReportDiskSizes, ReportVm

# An incident is reported before it is repaired, so that the event log has both. Without a quorum the repair waits this
# long for the report, which is then sent later.
_FIRST_REPORT_TIMEOUT_S: Final = 3.0


class VmReporter:
    """Sends only what the database does not have yet."""

    def __init__(self, context: NodeContext, states: LocalStates, step_executor: StepExecutor) -> None:
        self._context, self._states, self._step_executor = context, states, step_executor

    def send_responsiveness(self, vm: DesiredVm, domain: ObservedDomain | None, queue: WorkQueue) -> None:
        """Report that a VM has begun or ceased to hang. This is for VMs whose usual reports wait for other work."""
        is_here = domain is not None and domain.reason != "migrated"
        if is_here and is_hung(domain) != (vm.reported_reason == NOT_RESPONDING):
            self.send_if_changed(vm, queue, build_report(vm, domain, node=self._context.node))

    async def send_first(self, vm: DesiredVm, report: ReportVm) -> None:
        """Try to send a report before the work continues. The next round reports what is still true."""
        try:
            async with asyncio.timeout(_FIRST_REPORT_TIMEOUT_S):
                await self._report(vm, report)
        except (Problem, TimeoutError) as error:
            self._context.log.warning("vm.report-failed", vm=vm.name, detail=str(error) or "no answer in time")

    def send_if_changed(self, vm: DesiredVm, queue: WorkQueue, report: ReportVm) -> None:
        """Send a report if it contains anything new.

        Reports are tasks of their own, so that one that fails without a quorum does not keep a VM from starting.
        """
        state, subject = self._states.of(vm), f"{vm.id} report"
        # The operation of a new request does not have the step yet.
        last_step = state.step if state.report_generation == vm.generation else ""
        if not has_changed(vm, report, last_step) and state.unreported_stop is None:
            state.step = report.step
        elif subject not in queue.active():
            state.report_generation = vm.generation
            queue.submit(subject, partial(self._report, vm, report))
        elif state.report_generation != vm.generation and queue.is_backing_off(subject):
            queue.cancel(subject)  # a user waits for the report of a new request

    async def measure_disks(self, vm: DesiredVm) -> None:
        """Report the sizes of an adopted VM's disks. Sizes that the host cannot tell are read again after a restart."""
        sizes = await self._context.host.domains.disk_sizes(vm.id)
        measured = tuple((number, sizes[path]) for number, path in vm.unmeasured_disks if sizes.get(path))
        if measured:
            await self._context.propose(ReportDiskSizes(vm=vm.id, node=self._context.node, sizes=measured))
        self._states.of(vm).disks_measured = True

    async def _report(self, vm: DesiredVm, report: ReportVm) -> None:
        """Send a report, after that of an earlier stop which has not reached the cluster."""
        state = self._states.of(vm)
        stopped = state.unreported_stop
        if stopped is not None and stopped.power != report.state:
            await self._context.propose(build_report(vm, stopped, node=self._context.node))
        if report.state == PowerState.STOPPED:
            await self._step_executor.settle_firmware(vm)
        await self._context.propose(report)
        state.step = report.step
        if state.unreported_stop is stopped:
            state.unreported_stop = None
