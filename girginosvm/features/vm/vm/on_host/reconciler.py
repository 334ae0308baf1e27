"""Brings the VMs of this node to their desired state.

A round never waits for a VM. It observes the host once, plans the steps of each VM (``plan``) and starts them for
each one that needs some. Their end starts the next round, and only what that one observes is reported as
done.

Most rounds are only about the VMs that have changed, and those that wait for something. One in 30 s is about all.
"""

from __future__ import annotations

import asyncio
from collections import deque
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.guests.pauses import IO_ERROR, pause_problem
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import is_hung
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.replication.protection.own_takeovers import own_takeovers
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import Changes, own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.boot_wait.start_gate import start_gate
from girginosvm.features.vm.start_order.waits import waits
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import pause_plan, task_plan, unmanaged
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.host_state import HostState, observe_host, pools_in_use
from girginosvm.features.vm.vm.on_host.load_desired import readable_vms, vms_to_leave_alone
from girginosvm.features.vm.vm.on_host.local_state import LocalState, LocalStates
from girginosvm.features.vm.vm.on_host.log_rotation import LogRotation
from girginosvm.features.vm.vm.on_host.plan_runner import PlanRunner
from girginosvm.features.vm.vm.on_host.report_diff import build_report, disks_never_created
from girginosvm.features.vm.vm.on_host.seed_checks import SeedChecks, seed_inputs
from girginosvm.features.vm.vm.on_host.shared_state import warm_standbys
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.on_host.task_executor import TaskExecutor
from girginosvm.features.vm.vm.on_host.vm_reporter import VmReporter
from girginosvm.features.vm.vm.tasks import decode_task

# A waiting VM is planned again after at most, and at least, so many seconds.
_MAX_WAIT_S: Final = 5.0
_MIN_WAIT_S: Final = 0.2
_VMS_PER_TURN: Final = 10  # so many are planned in less than a millisecond, before other tasks get their turn


def _power_off_subject(vm: DesiredVm) -> str:
    return f"{vm.id} power-off"


def _task_subject(vm: DesiredVm) -> str:
    return f"{vm.id} task"


def _only_lacks_seed(vm: DesiredVm, domain: ObservedDomain | None, steps: tuple[plans.Step, ...]) -> bool:
    """Whether a guest runs as desired and as reported, and nothing is planned but its seed."""
    is_running = domain is not None and domain.power == PowerState.RUNNING == vm.reported_state
    is_settled = is_running and vm.reported_generation == vm.generation and vm.task is None
    return is_settled and [type(step) for step in steps] == [plans.EnsureSeed, plans.Done]


def _pause_problem(vm: DesiredVm, domain: ObservedDomain | None) -> Problem | None:
    """Return the problem of a VM whose guest is paused, and for which no step is planned."""
    return pause_problem(vm.name, domain.reason) if domain and domain.power is PowerState.PAUSED else None


class VmReconciler:
    """Reconciles the VMs of this node. Every round reads the desired and the observed state of its VMs again."""

    name = "vm"
    watched_tables = (
        "network",
        "pool",
        "image_copy",
        "safeguard",
        *own_vms("vm", "vm_disk", "vm_nic", "vm_migration", "vm_leftover", "vm_task", "disk_client"),
        *own_vms("vm_device", "device_booking", "vm_pause", "vm_hibernation"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._step_executor = StepExecutor(context)
        self._task_executor = TaskExecutor(context, self._step_executor)
        self._states = LocalStates()
        self._reporter = VmReporter(context, self._states, self._step_executor)
        self._runner = PlanRunner(context, self._states, self._step_executor, self._reporter)
        self._deleted: frozenset[str] = frozenset()
        self._unsettled: set[str] = set()  # the VMs that the last round could not finish with
        self._seed_checks = SeedChecks()
        self._unmanaged = unmanaged.UnmanagedReporter(context)
        self._log_rotation = LogRotation(context)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one, or None to wait for a change."""
        active = queue.active()  # read first: what is observed of these VMs may be older than the end of their task
        only = self._select(queue.changes, active)
        (vms, broken), log_time_ms, (leaving, others) = await self._context.read(
            lambda reader: (
                readable_vms(reader, self._context, only),
                reader.log_time_ms,
                vms_to_leave_alone(reader, self._context),
            )
        )
        self._context.log_clock.record_timestamp(log_time_ms)
        queue.item_errors.update(broken)
        host = await self._observe(vms, queue, only, active)
        known = {*others, *broken, *(vm.id for vm in vms)}
        self._unmanaged.update([domain for domain in host.domains.values() if domain.id not in known], only, queue)
        if only is None:
            await self._log_rotation.run_if_due(vms, host.domains)
        self._remember(vms, only, active)
        for subject in queue.unreported_errors.keys() - active - {unmanaged.SUBJECT}:
            if subject.partition(" ")[0] not in self._states.generations:  # no later success would end it
                queue.cancel(subject)
        self._unsettled = {vm.id for vm in vms if vm.task is not None}
        waits_s = [_MAX_WAIT_S] if self._seed_checks.waiting else []
        remaining = deque(vms)
        del vms  # each VM is freed in its turn: all at once would block the event loop
        while remaining:
            vm = remaining.popleft()
            if (wait_s := self._reconcile_vm(vm, host, queue, active, is_leaving=vm.id in leaving)) is not None:
                self._unsettled.add(vm.id)
                waits_s.append(wait_s)
            if remaining and len(remaining) % _VMS_PER_TURN == 0:
                await asyncio.sleep(0)
        return min(waits_s, default=None)

    def _select(self, changes: Changes, active: frozenset[str]) -> frozenset[str] | None:
        """Return the IDs that a round is about, or None for all. The subjects of a VM's work begin with its ID."""
        unchecked = self._seed_checks.next_vms(active)
        if changes.vms is None:
            return None
        ended = (subject.partition(" ")[0] for subject in changes.ended - {unmanaged.SUBJECT})
        return changes.vms.union(ended, self._unsettled, unchecked) - {""}

    def _remember(self, vms: tuple[DesiredVm, ...], only: frozenset[str] | None, active: frozenset[str]) -> None:
        """Keep what running work has to know of these VMs, and forget those that are no longer here."""
        selected = self._states.known_vms() if only is None else only
        self._states.update(vms, selected, active)
        self._seed_checks.forget(selected)
        start_gate(self._context).forget(selected.difference(vm.id for vm in vms))
        self._deleted = (self._deleted - selected).union(vm.id for vm in vms if vm.deletion)
        self._task_executor.forget_ended(vms)  # each round has all VMs that have or had a task

    def _reconcile_vm(
        self, vm: DesiredVm, host: HostState, queue: WorkQueue, active: frozenset[str], *, is_leaving: bool
    ) -> float | None:
        """Start or cancel the work on one VM. A bug here does not stop the work on the others."""
        try:
            domain = host.domains.get(vm.id)
            start_gate(self._context).note_guest(vm, domain)
            is_active = not active.isdisjoint((vm.id, _power_off_subject(vm)))
            if is_leaving or is_active:
                self._reporter.send_responsiveness(vm, domain, queue)
            if is_leaving:  # only the migration acts on it, and its state is reported again when that has ended
                return None
            if vm.task is not None:
                self._steer_task(vm, host, queue, active)
            if is_hung(domain):
                return self._handle_hung_vm(vm, host, queue, active)
            if vm.task is not None:
                return self._watch_during_task(vm, host, queue, active)
            if _task_subject(vm) in active:  # its end starts the next round
                return self._end_pause(_task_subject(vm), queue)
            return self._cancel_outdated_steps(vm, domain, queue) if is_active else self._start_steps(vm, host, queue)
        except Exception as error:
            self._context.log.error("vm.bug", vm=vm.name, detail=repr(error))
            return None

    async def _observe(
        self, vms: tuple[DesiredVm, ...], queue: WorkQueue, only: frozenset[str] | None, active: frozenset[str]
    ) -> HostState:
        self._step_executor.acceleration = (await kvm_status(self._context)).acceleration
        secondaries = own_takeovers(self._context).pending()
        return await observe_host(self._context.host, vms, queue, only, secondaries=secondaries, busy=active)

    def _handle_hung_vm(self, vm: DesiredVm, host: HostState, queue: WorkQueue, active: frozenset[str]) -> float:
        """Power a hung VM off if that is requested, and otherwise only report it. Returns the seconds until the next
        check. The power-off runs beside a step or task that waits for QEMU, which ends when QEMU does."""
        observed, subject = self._observed_vm(vm, self._states.of(vm), host), _power_off_subject(vm)
        power_off = plans.urgent_power_off(vm, observed)
        if power_off is None:
            self._reporter.send_if_changed(vm, queue, build_report(vm, observed.domain, node=self._context.node))
        elif subject not in active:
            queue.submit(subject, partial(self._runner.run, vm, observed.domain, (power_off, plans.Done())))
        for failed in (vm.id, _task_subject(vm)):  # they are tried again as soon as QEMU answers or has ended
            self._end_pause(failed, queue)
        return _MAX_WAIT_S

    def _end_pause(self, subject: str, queue: WorkQueue) -> float:
        if queue.is_backing_off(subject):
            queue.cancel(subject)
        return _MAX_WAIT_S

    def _steer_task(self, vm: DesiredVm, host: HostState, queue: WorkQueue, active: frozenset[str]) -> None:
        """Start or cancel the task of a VM. It does not start beside a step, or while its guest cannot be asked."""
        assert vm.task is not None
        if not decode_task(vm.task).has_handler:
            return
        observed, subject = self._observed_vm(vm, self._states.of(vm), host), _task_subject(vm)
        reason = task_plan.cancellation(vm, observed, self._deleted)
        if reason is not None and self._task_executor.cancel(vm, reason):
            self._end_pause(subject, queue)
        has_steps = any(each in active and not queue.is_backing_off(each) for each in (vm.id, _power_off_subject(vm)))
        if self._task_executor.has_ended(vm):  # the next request of its user must not find a pause that is over
            is_reporting = f"{vm.id} report" in active or task_plan.is_pause_outdated(vm, observed)
            is_due = not is_reporting or any(map(queue.is_backing_off, (vm.id, f"{vm.id} report")))
        else:
            is_due = not has_steps and task_plan.may_run(vm, observed)
        if is_due and subject not in active:
            queue.submit(subject, partial(self._task_executor.run, vm))

    def _watch_during_task(self, vm: DesiredVm, host: HostState, queue: WorkQueue, active: frozenset[str]) -> float:
        """Power a VM off if that is requested, give it the steps that its task allows, or report its state."""
        state, subject = self._states.of(vm), _power_off_subject(vm)
        observed = self._observed_vm(vm, state, host)
        if power_off := task_plan.power_off(vm, observed):
            if subject not in active:
                queue.submit(subject, partial(self._runner.run, vm, observed.domain, (power_off, plans.Done())))
            return _MAX_WAIT_S
        if not active.isdisjoint((vm.id, subject)):
            return self._cancel_outdated_steps(vm, observed.domain, queue)
        if released := self._task_executor.released_vm(vm):
            return self._start_steps(released, host, queue) or _MAX_WAIT_S
        if report := task_plan.report(vm, observed, self._context.node):
            self._reporter.send_if_changed(vm, queue, report)
        return _MAX_WAIT_S

    def _cancel_outdated_steps(self, vm: DesiredVm, domain: ObservedDomain | None, queue: WorkQueue) -> float:
        """Cancel the steps of a VM if they are no longer needed. Returns the seconds until the next check."""
        stop_in_s = None
        if vm.power == "off" and vm.stop_deadline_ms:
            stop_in_s = (vm.stop_deadline_ms - self._context.log_clock.now_ms()) / 1000
        deadline_passed = stop_in_s is not None and stop_in_s <= 0
        state = self._states.of(vm)
        self._end_pause(_power_off_subject(vm), queue)  # QEMU has ended after all
        if queue.is_backing_off(vm.id):
            # The admission to a LUN resumes the guests whose failed attempts have led to this pause.
            has_continued = state.is_resuming and domain is not None and domain.power is PowerState.RUNNING
            is_outdated = state.planned_generation != vm.generation or has_continued
        elif isinstance(state.cancellable_step, plans.EnsureVolume):
            is_outdated = bool(vm.deletion)  # a stopped VM still needs its disk
            if vm.generation > 1 and not is_outdated:  # a later request waits, or is done as it is one to stop
                report = build_report(vm, domain, node=self._context.node, step=message("step.creating-disk"))
                self._reporter.send_if_changed(vm, queue, report)
        else:
            # The deadline of an immediate power-off has passed from the start.
            is_outdated = state.cancellable_step is not None and deadline_passed
        if is_outdated:
            queue.cancel(vm.id)
        # The VM is checked again in any case, because no event says that QEMU has begun to hang.
        return _MAX_WAIT_S if stop_in_s is None or deadline_passed else max(_MIN_WAIT_S, min(stop_in_s, _MAX_WAIT_S))

    def _start_steps(self, vm: DesiredVm, host: HostState, queue: WorkQueue) -> float | None:
        """Start the steps that a VM needs, or report its state. Returns the seconds until the next check."""
        state = self._states.of(vm)
        observed = self._observed_vm(vm, state, host)
        state.planned_generation = vm.generation
        state.is_resuming = observed.domain is not None and observed.domain.reason == IO_ERROR
        # Without a quorum the database does not have the newest generation that was reached.
        generation = max(vm.reported_generation, state.done_generation)
        steps = plans.plan(msgspec.structs.replace(vm, reported_generation=generation), observed)
        steps = pause_plan.adjust(vm, observed, steps, has_paused=state.paused_generation == vm.generation)
        steps = waits(self._context).hold(vm, observed, steps)
        last = steps[-1]
        overdue = self._overdue(vm, last, observed.now_ms)
        problem = _pause_problem(vm, observed.domain) or overdue
        if state.seed is None and _only_lacks_seed(vm, observed.domain, steps):
            self._seed_checks.submit(vm.id, partial(self._runner.run, vm, observed.domain, steps), queue)
        elif len(steps) > 1:
            run = partial(self._runner.run, vm, observed.domain, steps)
            queue.submit(vm.id, run if vm.task is None else partial(self._task_executor.run_beside, vm, run))
        elif isinstance(last, plans.Wait):
            report = build_report(vm, observed.domain, node=self._context.node, step=last.message, problem=problem)
            self._reporter.send_if_changed(vm, queue, report)
        else:
            state.done_generation = vm.generation
            report = build_report(
                vm,
                observed.domain,
                node=self._context.node,
                observed_generation=vm.generation,
                problem=problem,
                disks_never_created=disks_never_created(vm, observed),
            )
            self._reporter.send_if_changed(vm, queue, report)
            subject = f"{vm.id} disks"
            if vm.unmeasured_disks and not state.disks_measured and subject not in queue.active():
                queue.submit(subject, partial(self._reporter.measure_disks, vm))
        if problem is not None and not isinstance(last, plans.Wait):  # QEMU may still tell why the guest is paused
            return _MAX_WAIT_S
        if isinstance(last, plans.Wait):
            left_s = (last.until_ms - observed.now_ms) / 1000 if last.until_ms else _MAX_WAIT_S
            return max(_MIN_WAIT_S, min(left_s, _MAX_WAIT_S))
        return None

    def _overdue(self, vm: DesiredVm, last: plans.Step, now_ms: int) -> Problem | None:
        """Return the problem of a VM whose plan has ended in an unexpected wait for too long. It keeps waiting."""
        state = self._states.of(vm)
        if not isinstance(last, plans.Wait) or last.is_expected:
            state.waiting_since = None
            return None
        if state.waiting_since is None or state.waiting_since[0] != vm.generation:
            state.waiting_since = (vm.generation, now_ms)
        if now_ms - state.waiting_since[1] < plans.WAIT_LIMIT_MS:
            return None
        minutes = plans.WAIT_LIMIT_MS // 60_000
        return HostError(
            "wait-timeout", phrase("no progress for {minutes} minutes: {why}", minutes=minutes, why=last.message)
        )

    def _observed_vm(self, vm: DesiredVm, state: LocalState, host: HostState) -> plans.ObservedVm:
        """Combine what the host shows with what this process knows."""
        domain = host.domains.get(vm.id)
        state.was_running = state.was_running or (domain is not None and domain.power is PowerState.RUNNING)
        pools = pools_in_use(vm, domain) if domain else set()
        return plans.ObservedVm(
            domain=domain,
            volumes=host.volumes,
            bridges=host.bridges,
            filtered_taps=host.filtered_taps,
            seed_written=state.seed == seed_inputs(vm),
            files_removed=state.files_removed,
            now_ms=self._context.log_clock.now_ms(),
            shutdown_sent_ms=state.shutdown_sent_ms if state.shutdown_generation == vm.generation else None,
            full_pool=min(pools & host.full_pools, default=""),
            wall_ms=self._context.clock.wall_ms(),
            resumed_ms=state.resumed_ms,
            crashed_ms=state.crashed_ms if state.crashed_generation == vm.generation else None,
            host_shuts_down=self._context.host_shutdown.has_begun(),
            request_confirmed=state.confirmed_generation == vm.generation,
            unreadable=host.unreadable,
            has_warm_standby=domain is None and vm.id in warm_standbys(self._context).usable,
            acceleration=self._step_executor.acceleration,
        )
