"""Runs the plan of one VM, and makes sure before each step that the step is still wanted."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from functools import partial
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import Problem, Unavailable
from girginosvm.core.guests.pauses import IO_ERROR
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.storage.shared_pool.service import require_claimed_for
from girginosvm.features.vm.boot_wait.start_gate import start_gate
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.load_desired import is_current
from girginosvm.features.vm.vm.on_host.local_state import LocalState, LocalStates
from girginosvm.features.vm.vm.on_host.report_diff import build_report, has_changed
from girginosvm.features.vm.vm.on_host.seed_checks import seed_inputs
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.on_host.vm_reporter import VmReporter
from girginosvm.features.vm.vm.reports import ExpireRequest

_ENDS_GUEST: Final = (plans.Shutdown, plans.PowerOff, plans.Reboot, plans.Undefine, plans.RemoveFiles)
_DESTROYS: Final = (plans.Undefine, plans.RemoveFiles)  # the UEFI variables and the TPM go with the domain
_NEEDS_CLAIM: Final = (plans.EnsureVolume, plans.Start, plans.RemoveFiles)


class PlanRunner:
    """``StepExecutor`` carries the single steps out on the host."""

    def __init__(
        self, context: NodeContext, states: LocalStates, step_executor: StepExecutor, reporter: VmReporter
    ) -> None:
        self._context, self._states, self._step_executor, self._reporter = context, states, step_executor, reporter

    async def run(self, vm: DesiredVm, domain: ObservedDomain | None, steps: tuple[plans.Step, ...]) -> None:
        """Run the steps in order until one fails or a newer generation is desired."""
        was_running = vm.reported_state == PowerState.RUNNING
        if was_running and domain is not None and domain.power != PowerState.RUNNING and not plans.has_crashed(domain):
            await self._report_stop(vm, domain)
        state = self._states.of(vm)
        try:
            if any(isinstance(step, _ENDS_GUEST) for step in steps) and not await self._is_still_requested(vm):
                return
            for step in steps[:-1]:  # the last one is Done or Wait
                if self._states.generations.get(vm.id) != vm.generation:
                    return
                if not await self._may_run(vm, domain, step):
                    return
                self._context.log.info("vm.step", vm=vm.name, generation=vm.generation, step=repr(step)[:200])
                await self._run_step(vm, step)
                if isinstance(step, plans.Start) and domain is not None and domain.reason == IO_ERROR:
                    state.resumed_ms = self._context.log_clock.now_ms()
                if isinstance(step, plans.EndCrashedGuest) and domain is not None:
                    await self._report_crash(vm, domain)
        except Problem as problem:
            self._context.log.warning("vm.failed", vm=vm.name, code=problem.code, detail=problem.detail)
            report = build_report(vm, domain, node=self._context.node, problem=problem)
            if has_changed(vm, report, state.step) or state.failed_generation != vm.generation:
                await self._reporter.send_first(vm, report)
            state.failed_generation = vm.generation
            raise

    async def _report_stop(self, vm: DesiredVm, domain: ObservedDomain) -> None:
        self._states.of(vm).unreported_stop = domain
        await self._reporter.send_first(vm, build_report(vm, domain, node=self._context.node))

    async def _report_crash(self, vm: DesiredVm, domain: ObservedDomain) -> None:
        """Report a crash when its QEMU has ended, because the cluster takes a crashed VM for one without open disks."""
        state = self._states.of(vm)
        state.crashed_generation, state.crashed_ms = vm.generation, self._context.log_clock.now_ms()
        await self._report_stop(vm, replace(domain, power=PowerState.CRASHED, agent_connected=False))

    async def _may_run(self, vm: DesiredVm, domain: ObservedDomain | None, step: plans.Step) -> bool:
        """Whether a step is still wanted. With an old database, the VM may belong to another node by now."""
        context, has_shared_disk = self._context, any(is_shared_path(disk.path) for disk in vm.volumes)
        if isinstance(step, plans.Start) and not await self._may_start(vm, domain):
            return False
        needs_entry = isinstance(step, _DESTROYS) or (has_shared_disk and isinstance(step, plans.EnsureVolume))
        if needs_entry and not await read_after_own_entry(context, partial(is_current, context=context, vm=vm)):
            return False
        if has_shared_disk and isinstance(step, _NEEDS_CLAIM):
            await context.read(partial(require_claimed_for, vm=vm.id))
        return True

    async def _may_start(self, vm: DesiredVm, domain: ObservedDomain | None) -> bool:
        """Whether the VM still belongs to this node in this generation. Raises Unavailable ``start-unsure`` when the
        cluster may have given the VM up without this node knowing."""
        if domain is not None and domain.power is PowerState.PAUSED:  # it already uses its disks and addresses here
            # A user's pause can last for days, in which another node may have recovered the VM.
            has_rested = domain.reason == vm.reported_reason == "user" and not self._context.host_shutdown.has_begun()
            is_wanted_now = partial(is_current, context=self._context, vm=vm)
            return not has_rested or await read_after_own_entry(self._context, is_wanted_now)
        gate = start_gate(self._context)
        if (is_wanted := await gate.confirm(vm)) is None:
            reason = await self._context.check_ownership(self._states.of(vm).was_running or gate.is_overridden(vm))
            if reason:
                detail = phrase("cannot start VM {vm}: {reason}", vm=vm.name, reason=reason)
                raise Unavailable("start-unsure", detail, retry_after_s=10)
            is_wanted = await self._is_current(vm)
        return is_wanted and not self._context.host_shutdown.has_begun()

    async def _is_still_requested(self, vm: DesiredVm) -> bool:
        """Whether a request that ends the guest or deletes the VM is the latest one. A node that was unreachable gets
        such a request together with the one that has cancelled it. Raises Unavailable ``start-unsure`` while the node
        may lack requests."""
        reason = await self._context.check_ownership(True)
        if reason:
            detail = phrase("cannot carry out the request for VM {vm}: {reason}", vm=vm.name, reason=reason)
            raise Unavailable("start-unsure", detail, retry_after_s=10)
        return await self._is_current(vm)

    async def _is_current(self, vm: DesiredVm) -> bool:
        return await self._context.read(partial(is_current, context=self._context, vm=vm))

    async def _run_step(self, vm: DesiredVm, step: plans.Step) -> None:
        state = self._states.of(vm)
        if isinstance(step, plans.Expire):
            await self._context.propose(ExpireRequest(vm=vm.id, node=self._context.node, generation=vm.generation))
            if await self._is_current(vm):  # by the cluster's clock the request is not too old
                state.confirmed_generation = vm.generation
            return
        with self._cancellable(state, step):
            await self._step_executor.run(vm, step)
        match step:
            case plans.EnsureSeed():
                state.seed, state.files_removed = seed_inputs(vm), False
            case plans.Shutdown():
                state.shutdown_generation = vm.generation
                state.shutdown_sent_ms = self._context.log_clock.now_ms()
            case plans.Pause():
                state.paused_generation = vm.generation
            case plans.RemoveFiles():  # a recovery of the cluster can still withdraw the deletion
                state.seed, state.files_removed = None, True
            case _:
                pass

    @contextlib.contextmanager
    def _cancellable(self, state: LocalState, step: plans.Step) -> Iterator[None]:
        """Mark a step as cancellable while it runs, if it may take long and can be interrupted halfway."""
        state.cancellable_step = step if isinstance(step, plans.EnsureVolume | plans.Shutdown | plans.Reboot) else None
        try:
            yield
        finally:
            state.cancellable_step = None
