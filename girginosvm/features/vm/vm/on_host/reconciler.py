"""Brings the VMs of this node to their desired state.

A round never waits for a VM. It observes the host once, plans the steps of each VM (``plan``) and starts them for
each one that needs some. Their end starts the next round, and only what that one observes is reported as
done.

Most rounds are only about the VMs that have changed, and those that wait for something. One in 30 s is about all.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import deque
from collections.abc import Iterator
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem, Unavailable
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import NOT_RESPONDING, is_hung
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.replication.protection.own_takeovers import own_takeovers
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import Changes, own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.storage.shared_pool.service import require_claimed_for
from girginosvm.features.vm.start_order.waits import waits
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host import task_plan, unmanaged
from girginosvm.features.vm.vm.on_host.host_state import HostState, observe_host, pools_in_use
from girginosvm.features.vm.vm.on_host.load_desired import is_current, readable_vms, vms_to_leave_alone
from girginosvm.features.vm.vm.on_host.report_diff import build_report, has_changed
from girginosvm.features.vm.vm.on_host.seed_checks import SeedChecks, seed_inputs
from girginosvm.features.vm.vm.on_host.serial_log import remove_orphaned_logs, rotate, rotation_candidates
from girginosvm.features.vm.vm.on_host.shared_state import warm_standbys
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.on_host.task_executor import TaskExecutor
from girginosvm.features.vm.vm.reports import ExpireRequest, ReportDiskSizes, ReportVm
from girginosvm.features.vm.vm.tasks import decode_task
from girginosvm.state.reader import Reader

# Serial logs are checked for rotation at this interval, in which a serial port writes a few MiB at most.
_LOG_ROTATION_MS: Final = 10_000
# An incident is reported before it is repaired, so that the event log has both. Without a quorum the repair waits this
# long for the report, which is then sent later.
_FIRST_REPORT_TIMEOUT_S: Final = 3.0
# A waiting VM is planned again after at most, and at least, so many seconds.
_MAX_WAIT_S: Final = 5.0
_MIN_WAIT_S: Final = 0.2
_VMS_PER_TURN: Final = 10  # so many are planned in less than a millisecond, before other tasks get their turn
_ENDS_GUEST: Final = (plans.Shutdown, plans.PowerOff, plans.Reboot, plans.Undefine, plans.RemoveFiles)
_NEEDS_CLAIM: Final = (plans.EnsureVolume, plans.Start, plans.RemoveFiles)


class _LocalState(msgspec.Struct, gc=False):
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
    was_running: bool = False  # this process has seen the guest running
    resumed_ms: int = 0  # when it was resumed after a full disk had paused it
    confirmed_generation: int = 0  # the generation whose request the cluster has confirmed as not too old
    disks_measured: bool = False
    report_generation: int = 0  # the generation that the last report was sent for
    unreported_stop: ObservedDomain | None = None  # the domain after a stop that the cluster does not know of yet
    waiting_since: tuple[int, int] | None = None  # the generation that waits for something unexpected, and since when


def _power_off_subject(vm: DesiredVm) -> str:
    return f"{vm.id} power-off"


def _task_subject(vm: DesiredVm) -> str:
    return f"{vm.id} task"


def _only_lacks_seed(vm: DesiredVm, domain: ObservedDomain | None, steps: tuple[plans.Step, ...]) -> bool:
    """Whether a guest runs as desired and as reported, and nothing is planned but its seed."""
    is_running = domain is not None and domain.power == PowerState.RUNNING == vm.reported_state
    is_settled = is_running and vm.reported_generation == vm.generation and vm.task is None
    return is_settled and [type(step) for step in steps] == [plans.EnsureSeed, plans.Done]


class VmReconciler:
    """Reconciles the VMs of this node. Every round reads the desired and the observed state of its VMs again."""

    name = "vm"
    watched_tables = (
        "network",
        "pool",
        "image_copy",
        *own_vms("vm", "vm_disk", "vm_nic", "vm_migration", "vm_leftover", "vm_task", "disk_client"),
        *own_vms("vm_device", "device_booking"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._step_executor = StepExecutor(context)
        self._task_executor = TaskExecutor(context, self._step_executor)
        self._generations: dict[str, int] = {}
        self._deleted: frozenset[str] = frozenset()
        self._local_states: dict[str, _LocalState] = {}
        self._unsettled: set[str] = set()  # the VMs that the last round could not finish with
        self._seed_checks = SeedChecks()
        self._unmanaged = unmanaged.UnmanagedReporter(context)
        self._next_log_rotation_ms = 0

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
        host = await self._observe(vms, queue, only)
        known = {*others, *broken, *(vm.id for vm in vms)}
        self._unmanaged.update([domain for domain in host.domains.values() if domain.id not in known], only, queue)
        if only is None and self._context.clock.monotonic_ms() >= self._next_log_rotation_ms:
            copies = [] if self._next_log_rotation_ms else await self._context.read(self._load_copies)
            await asyncio.to_thread(self._rotate_serial_logs, vms, {*host.domains, *copies})
            self._next_log_rotation_ms = self._context.clock.monotonic_ms() + _LOG_ROTATION_MS
        self._remember(vms, only, active)
        for subject in queue.unreported_errors.keys() - active - {unmanaged.SUBJECT}:
            if subject.partition(" ")[0] not in self._generations:  # no later success would end it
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
        generations = {vm.id: vm.generation for vm in vms}
        selected = {*self._generations, *self._local_states} if only is None else only
        for gone in selected - generations.keys():
            self._generations.pop(gone, None)
            if gone not in active:
                self._local_states.pop(gone, None)
        self._generations.update(generations)
        self._seed_checks.forget(selected)
        self._deleted = (self._deleted - selected).union(vm.id for vm in vms if vm.deletion)
        self._task_executor.forget_ended(vms)  # each round has all VMs that have or had a task

    def _reconcile_vm(
        self, vm: DesiredVm, host: HostState, queue: WorkQueue, active: frozenset[str], *, is_leaving: bool
    ) -> float | None:
        """Start or cancel the work on one VM. A bug here does not stop the work on the others."""
        try:
            domain = host.domains.get(vm.id)
            is_active = not active.isdisjoint((vm.id, _power_off_subject(vm)))
            if is_leaving or is_active:
                self._report_responsiveness(vm, domain, queue)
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

    async def _observe(self, vms: tuple[DesiredVm, ...], queue: WorkQueue, only: frozenset[str] | None) -> HostState:
        self._step_executor.acceleration = (await kvm_status(self._context)).acceleration
        secondaries = own_takeovers(self._context).pending()
        return await observe_host(self._context.host, vms, queue, only, secondaries=secondaries)

    def _load_copies(self, reader: Reader) -> list[str]:
        """Return the VMs that may have a warm standby here, which has opened their serial log."""
        return reader.column("SELECT vm FROM replica WHERE node = ? ORDER BY vm", (self._context.node,))

    def _rotate_serial_logs(self, vms: tuple[DesiredVm, ...], others: set[str]) -> None:
        if not self._next_log_rotation_ms:  # logs of deleted VMs that earlier releases, or a crash, have left
            with contextlib.suppress(OSError):
                remove_orphaned_logs(self._context.serial_log_path("").parent, {*others, *(vm.id for vm in vms)})
        candidates = rotation_candidates(self._context.serial_log_path("").parent)
        for vm in (vm for vm in vms if vm.id in candidates):
            with contextlib.suppress(OSError):  # one log that cannot be rotated must not stop the work on VMs
                if rotate(self._context.serial_log_path(vm.id)):
                    self._context.log.info("serial.rotated", vm=vm.name)

    def _report_responsiveness(self, vm: DesiredVm, domain: ObservedDomain | None, queue: WorkQueue) -> None:
        """Report that a VM has begun or ceased to hang. This is for VMs whose usual reports wait for other work."""
        is_here = domain is not None and domain.reason != "migrated"
        if is_here and is_hung(domain) != (vm.reported_reason == NOT_RESPONDING):
            self._report_if_changed(vm, queue, build_report(vm, domain, node=self._context.node))

    def _handle_hung_vm(self, vm: DesiredVm, host: HostState, queue: WorkQueue, active: frozenset[str]) -> float:
        """Power a hung VM off if that is requested, and otherwise only report it. Returns the seconds until the next
        check. The power-off runs beside a step or task that waits for QEMU, which ends when QEMU does."""
        observed, subject = self._observed_vm(vm, self._local_state(vm), host), _power_off_subject(vm)
        power_off = plans.urgent_power_off(vm, observed)
        if power_off is None:
            self._report_if_changed(vm, queue, build_report(vm, observed.domain, node=self._context.node))
        elif subject not in active:
            queue.submit(subject, partial(self._run_steps, vm, observed.domain, (power_off, plans.Done())))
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
        observed, subject = self._observed_vm(vm, self._local_state(vm), host), _task_subject(vm)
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
        state, subject = self._local_state(vm), _power_off_subject(vm)
        observed = self._observed_vm(vm, state, host)
        if power_off := task_plan.power_off(vm, observed):
            if subject not in active:
                queue.submit(subject, partial(self._run_steps, vm, observed.domain, (power_off, plans.Done())))
            return _MAX_WAIT_S
        if not active.isdisjoint((vm.id, subject)):
            return self._cancel_outdated_steps(vm, observed.domain, queue)
        if released := self._task_executor.released_vm(vm):
            return self._start_steps(released, host, queue) or _MAX_WAIT_S
        if report := task_plan.report(vm, observed, self._context.node):
            self._report_if_changed(vm, queue, report)
        return _MAX_WAIT_S

    def _cancel_outdated_steps(self, vm: DesiredVm, domain: ObservedDomain | None, queue: WorkQueue) -> float:
        """Cancel the steps of a VM if they are no longer needed. Returns the seconds until the next check."""
        stop_in_s = None
        if vm.power == "off" and vm.stop_deadline_ms:
            stop_in_s = (vm.stop_deadline_ms - self._context.log_clock.now_ms()) / 1000
        deadline_passed = stop_in_s is not None and stop_in_s <= 0
        state = self._local_state(vm)
        self._end_pause(_power_off_subject(vm), queue)  # QEMU has ended after all
        if queue.is_backing_off(vm.id):
            is_outdated = state.planned_generation != vm.generation
        elif isinstance(state.cancellable_step, plans.EnsureVolume):
            is_outdated = bool(vm.deletion)  # a stopped VM still needs its disk
            if vm.generation > 1 and not is_outdated:  # a later request waits, or is done as it is one to stop
                report = build_report(vm, domain, node=self._context.node, step=message("step.creating-disk"))
                self._report_if_changed(vm, queue, report)
        else:
            # The deadline of an immediate power-off has passed from the start.
            is_outdated = state.cancellable_step is not None and deadline_passed
        if is_outdated:
            queue.cancel(vm.id)
        # The VM is checked again in any case, because no event says that QEMU has begun to hang.
        return _MAX_WAIT_S if stop_in_s is None or deadline_passed else max(_MIN_WAIT_S, min(stop_in_s, _MAX_WAIT_S))

    def _start_steps(self, vm: DesiredVm, host: HostState, queue: WorkQueue) -> float | None:
        """Start the steps that a VM needs, or report its state. Returns the seconds until the next check."""
        state = self._local_state(vm)
        observed = self._observed_vm(vm, state, host)
        state.planned_generation = vm.generation
        # Without a quorum the database does not have the newest generation that was reached.
        generation = max(vm.reported_generation, state.done_generation)
        steps = plans.plan(msgspec.structs.replace(vm, reported_generation=generation), observed)
        steps = waits(self._context).hold(vm, observed, steps)
        last = steps[-1]
        problem = self._overdue(vm, last, observed.now_ms)
        if state.seed is None and _only_lacks_seed(vm, observed.domain, steps):
            self._seed_checks.submit(vm.id, partial(self._run_steps, vm, observed.domain, steps), queue)
        elif len(steps) > 1:
            run = partial(self._run_steps, vm, observed.domain, steps)
            queue.submit(vm.id, run if vm.task is None else partial(self._task_executor.run_beside, vm, run))
        elif isinstance(last, plans.Wait):
            report = build_report(vm, observed.domain, node=self._context.node, step=last.message, problem=problem)
            self._report_if_changed(vm, queue, report)
        else:
            state.done_generation = vm.generation
            report = build_report(
                vm,
                observed.domain,
                node=self._context.node,
                observed_generation=vm.generation,
                disks_never_created=plans.disks_never_created(vm, observed),
            )
            self._report_if_changed(vm, queue, report)
            subject = f"{vm.id} disks"
            if vm.unmeasured_disks and not state.disks_measured and subject not in queue.active():
                queue.submit(subject, partial(self._measure_disks, vm))
        if isinstance(last, plans.Wait):
            left_s = (last.until_ms - observed.now_ms) / 1000 if last.until_ms else _MAX_WAIT_S
            return max(_MIN_WAIT_S, min(left_s, _MAX_WAIT_S))
        return None

    def _overdue(self, vm: DesiredVm, last: plans.Step, now_ms: int) -> Problem | None:
        """Return the problem of a VM whose plan has ended in an unexpected wait for too long. It keeps waiting."""
        state = self._local_state(vm)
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

    def _observed_vm(self, vm: DesiredVm, state: _LocalState, host: HostState) -> plans.ObservedVm:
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
            host_shuts_down=self._context.host_shutdown.has_begun(),
            request_confirmed=state.confirmed_generation == vm.generation,
            unreadable=host.unreadable,
            has_warm_standby=domain is None and vm.id in warm_standbys(self._context).usable,
            acceleration=self._step_executor.acceleration,
        )

    def _report_if_changed(self, vm: DesiredVm, queue: WorkQueue, report: ReportVm) -> None:
        """Send a report if it contains anything new.

        Reports are tasks of their own, so that one that fails without a quorum does not keep a VM from starting.
        """
        state, subject = self._local_state(vm), f"{vm.id} report"
        # The operation of a new request does not have the step yet.
        last_step = state.step if state.report_generation == vm.generation else ""
        if not has_changed(vm, report, last_step) and state.unreported_stop is None:
            state.step = report.step
        elif subject not in queue.active():
            state.report_generation = vm.generation
            queue.submit(subject, partial(self._report, vm, report))
        elif state.report_generation != vm.generation and queue.is_backing_off(subject):
            queue.cancel(subject)  # a user waits for the report of a new request

    async def _measure_disks(self, vm: DesiredVm) -> None:
        """Report the sizes of an adopted VM's disks. Sizes that the host cannot tell are read again after a restart."""
        sizes = await self._context.host.domains.disk_sizes(vm.id)
        measured = tuple((number, sizes[path]) for number, path in vm.unmeasured_disks if sizes.get(path))
        if measured:
            await self._context.propose(ReportDiskSizes(vm=vm.id, node=self._context.node, sizes=measured))
        self._local_state(vm).disks_measured = True

    async def _report(self, vm: DesiredVm, report: ReportVm) -> None:
        """Send a report, after that of an earlier stop which has not reached the cluster."""
        state = self._local_state(vm)
        stopped = state.unreported_stop
        if stopped is not None and stopped.power != report.state:
            await self._context.propose(build_report(vm, stopped, node=self._context.node))
        if report.state == PowerState.STOPPED:
            await self._step_executor.settle_firmware(vm)
        await self._context.propose(report)
        state.step = report.step
        if state.unreported_stop is stopped:
            state.unreported_stop = None

    async def _run_steps(self, vm: DesiredVm, domain: ObservedDomain | None, steps: tuple[plans.Step, ...]) -> None:
        """Run the steps in order until one fails or a newer generation is desired."""
        if vm.reported_state == PowerState.RUNNING and domain is not None and domain.power != PowerState.RUNNING:
            self._local_state(vm).unreported_stop = domain
            await self._report_first(vm, build_report(vm, domain, node=self._context.node))
        state = self._local_state(vm)
        try:
            if any(isinstance(step, _ENDS_GUEST) for step in steps) and not await self._is_still_requested(vm):
                return
            for step in steps[:-1]:  # the last one is Done or Wait
                if self._generations.get(vm.id) != vm.generation:
                    return
                if isinstance(step, plans.Start) and not await self._may_start(vm, domain):
                    return
                if isinstance(step, _NEEDS_CLAIM) and any(is_shared_path(disk.path) for disk in vm.volumes):
                    still_current = partial(is_current, context=self._context, vm=vm)
                    if not (isinstance(step, plans.Start) or await read_after_own_entry(self._context, still_current)):
                        return
                    await self._context.read(partial(require_claimed_for, vm=vm.id))
                self._context.log.info("vm.step", vm=vm.name, generation=vm.generation, step=repr(step)[:200])
                await self._run_step(vm, step)
                if isinstance(step, plans.Start) and domain is not None and domain.reason == "ioerror":
                    state.resumed_ms = self._context.log_clock.now_ms()
        except Problem as problem:
            self._context.log.warning("vm.failed", vm=vm.name, code=problem.code, detail=problem.detail)
            report = build_report(vm, domain, node=self._context.node, problem=problem)
            if has_changed(vm, report, state.step) or state.failed_generation != vm.generation:
                await self._report_first(vm, report)
            state.failed_generation = vm.generation
            raise

    async def _report_first(self, vm: DesiredVm, report: ReportVm) -> None:
        """Try to send a report before the work continues. The next round reports what is still true."""
        try:
            async with asyncio.timeout(_FIRST_REPORT_TIMEOUT_S):
                await self._report(vm, report)
        except (Problem, TimeoutError) as error:
            self._context.log.warning("vm.report-failed", vm=vm.name, detail=str(error) or "no answer in time")

    async def _may_start(self, vm: DesiredVm, domain: ObservedDomain | None) -> bool:
        """Whether the VM still belongs to this node in this generation. Raises Unavailable ``start-unsure`` when the
        cluster may have given the VM up without this node knowing."""
        if domain is not None and domain.power is PowerState.PAUSED:  # it already uses its disks and addresses here
            return True
        reason = await self._context.check_ownership(self._local_state(vm).was_running)
        if reason:
            raise Unavailable(
                "start-unsure", phrase("cannot start VM {vm}: {reason}", vm=vm.name, reason=reason), retry_after_s=10
            )
        return await self._is_current(vm) and not self._context.host_shutdown.has_begun()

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
        state = self._local_state(vm)
        if isinstance(step, plans.Expire):
            await self._context.propose(ExpireRequest(vm=vm.id, node=self._context.node, generation=vm.generation))
            if await self._is_current(vm):  # by the cluster's clock the request is not too old
                state.confirmed_generation = vm.generation
            return
        with self._cancellable(state, step):
            await self._step_executor.run(vm, step)
        match step:
            case plans.EnsureSeed():
                state.seed = seed_inputs(vm)
            case plans.Shutdown():
                state.shutdown_generation = vm.generation
                state.shutdown_sent_ms = self._context.log_clock.now_ms()
            case plans.RemoveFiles():
                state.files_removed = True
            case _:
                pass

    @contextlib.contextmanager
    def _cancellable(self, state: _LocalState, step: plans.Step) -> Iterator[None]:
        """Mark a step as cancellable while it runs, if it may take long and can be interrupted halfway."""
        state.cancellable_step = step if isinstance(step, plans.EnsureVolume | plans.Shutdown | plans.Reboot) else None
        try:
            yield
        finally:
            state.cancellable_step = None

    def _local_state(self, vm: DesiredVm) -> _LocalState:
        return self._local_states.setdefault(vm.id, _LocalState())
