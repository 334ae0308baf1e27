"""Keeps the replicated disks of this node as the database describes them, and reports their state."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import (
    HostError,
    NoQuorum,
    OutcomeUnknown,
    PreconditionFailed,
    Problem,
    Unavailable,
    as_problem,
)
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.storage.fullness import is_full
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.replication.protection.lease_watch import LeaseWatch, active_subjects
from girginosvm.features.replication.protection.own_takeovers import own_takeovers
from girginosvm.features.replication.protection.plan import ConfirmTakeover
from girginosvm.features.replication.replica import permissions
from girginosvm.features.replication.replica import plan as plans
from girginosvm.features.replication.replica.failures import (
    Failure,
    describe_boot_wait,
    describe_doubt,
    describe_failure,
    describe_wait_for_last_write,
    next_failure,
    reported_failure,
)
from girginosvm.features.replication.replica.fence import DRBD
from girginosvm.features.replication.replica.load_desired import ReplicaRows, load_replicas
from girginosvm.features.replication.replica.plan import DesiredReplica, LocalState
from girginosvm.features.replication.replica.records import ObservedCopy
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.replication.replica.step_executor import run_step
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue

# Progress of a synchronization is reported in steps, since each report is an entry of the log.
_PERCENT_STEP: Final = 5
_CHECK_INTERVAL_S: Final = 2.0
_QUORUM_RETRY_S: Final = 0.5
# Reads of DRBD follow each other. After a takeover that of the VM's reconciler comes first: the guest waits for it.
_HEAD_START_S: Final = 0.05
_REPORTED: Final = (
    "is_primary",
    "disk",
    "connection",
    "synced_percent",
    "changed_bytes",
    "problem_code",
    "problem",
    "peer_disk",
    "peer",
)


class ReplicaReconciler:
    """Reconciles the copies on this node.

    Each VM has a task of its own, so that a slow or broken one delays no other.
    """

    name = "replica"
    watched_tables = (
        "member",
        "member_vote",
        "node_away",
        "ha_policy",
        "cluster_restore",
        "safeguard",
        *own_vms("replica", "replica_set", "replica_disk", "replica_replaced", "replica_address", "disk_change"),
        *own_vms("vm", "vm_nic", "vm_migration", "vm_leftover", "ha_vm"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._states: dict[str, LocalState] = {}
        self._problems: dict[str, Problem] = {}
        self._leases = LeaseWatch(context, DRBD)
        self._has_taken_over = False  # since the last round

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while something changes without an event."""
        if self._has_taken_over:
            await asyncio.sleep(_HEAD_START_S)
            self._has_taken_over = False
        active = active_subjects(queue)  # first: what is observed of these VMs may be older than the end of their task
        rows: ReplicaRows = await self._context.read(partial(load_replicas, context=self._context))
        for vm in self._states.keys() - {desired.spec.vm for desired in rows.desired} - active:
            del self._states[vm]
        if not rows.desired:
            return None
        for subject, follow in (("events", self._follow_events), ("leases", self._leases.follow)):
            if subject not in active:
                queue.submit(subject, follow)
        taken = {vm for vm in own_takeovers(self._context).pending() & active if not queue.is_backing_off(vm)}
        if all(desired.vm in taken for desired in rows.desired):  # no step could follow from a look at DRBD
            leases, now_ms = await self._leases.observe()
            self._open_interfaces(rows, leases, active, queue)
            return min([_CHECK_INTERVAL_S, *self._leases.seconds_until_openings(now_ms)])
        return await self._reconcile_copies(rows, active, queue)

    async def _reconcile_copies(self, rows: ReplicaRows, active: frozenset[str], queue: WorkQueue) -> float | None:
        observation = asyncio.ensure_future(self._observe(rows, queue))
        try:
            if any(desired.has_arrived for desired in rows.desired):  # its guest is paused until then
                active |= self._open_interfaces(rows, await self._context.host.leases.observe(), active, queue)
            while await self._leases.opening_is_due_before(observation):
                active |= self._open_interfaces(rows, await self._context.host.leases.observe(), active, queue)
            observed = await observation
        finally:
            observation.cancel()
        leases, now_ms = await self._leases.observe()
        active |= self._open_interfaces(rows, leases, active, queue)
        waits_s = self._leases.seconds_until_openings(now_ms)
        for desired in rows.desired:
            with queue.isolate(f"VM {desired.name}"):
                vm = desired.spec.vm
                replica, lease = observed.get(vm), leases.get(vm, ObservedLease())
                state = self._states.setdefault(vm, _first_state(desired, rows.reports.get(vm), now_ms))
                # This host may have booted since a failover or a migration chose its copy.
                if desired.has_vm and not desired.is_promoted_by_user and not state.boot_wait_ends_ms:
                    state.boot_wait_ends_ms = now_ms + plans.BOOT_WAIT_S * 1000
                if replica is not None and replica.has_failed:
                    if f"{vm} pools" not in active and state.failure is not Failure.ERROR:
                        queue.submit(f"{vm} pools", partial(self._check_pools, desired, state))
                elif vm not in active:
                    state.failure = None
                if replica is not None and replica.is_connected:
                    state.has_reconnected = False
                    if vm not in active:
                        state.may_discard = state.has_untried_addresses = False
                steps = plans.plan(desired, replica, lease, state, now_ms)
                if queue.is_backing_off(vm) and steps[-1:] != state.planned[-1:]:
                    queue.cancel(vm)  # a guest may be waiting for the new steps
                elif vm not in active:
                    state.planned = steps
                    if steps:
                        queue.submit(vm, partial(self._run, desired, steps))
                    else:
                        self._problems.pop(vm, None)
                problem = self._problems.get(vm) or _lasting_problem(desired, replica, state, now_ms)
                is_idle = not steps and vm not in active
                reported = plans.as_reported(replica, (*steps, *state.planned))
                self._report_if_changed(desired, reported, problem, rows.reports.get(vm), queue, is_idle=is_idle)
                is_changing = replica is None or replica.disk != "up-to-date" or desired.has_vm != replica.primary
                if is_changing or now_ms < state.next_reconnect_ms:  # there may be no event
                    waits_s.append(_CHECK_INTERVAL_S)
        return min(waits_s, default=None)

    def _open_interfaces(
        self, rows: ReplicaRows, leases: dict[str, ObservedLease], active: frozenset[str], queue: WorkQueue
    ) -> set[str]:
        def may_change_lease(vm: str) -> bool:
            state = self._states.get(vm)
            return state is not None and (vm not in active or not plans.changes_lease(state.planned))

        return self._leases.open_interfaces(rows.desired, leases, queue, may_change_lease)

    async def _observe(self, rows: ReplicaRows, queue: WorkQueue) -> dict[str, ObservedReplica]:
        """Return the copies on the host. If that fails, the error ends each `ha protect` that waits for this node."""
        try:
            return {replica.vm: replica for replica in await self._context.host.replicas.observe()}
        except Exception as error:
            for desired in rows.desired:
                if desired.is_new:
                    self._report_if_changed(desired, None, as_problem(error), rows.reports.get(desired.spec.vm), queue)
            raise

    async def _check_pools(self, desired: DesiredReplica, state: LocalState) -> None:
        """Find out whether a pool of a detached copy is full. It is a task of its own: a failed disk may hang."""
        are_full = False
        for pool in sorted(set(desired.pools)):
            with contextlib.suppress(HostError):  # a pool that cannot be read has another fault
                are_full |= is_full(await self._context.host.volumes.facts(pool))
        before, state.failure = state.failure, next_failure(state.failure, is_full=are_full)
        if state.failure is before:
            await asyncio.sleep(_CHECK_INTERVAL_S)  # the end of a task starts the next round

    async def _follow_events(self) -> None:
        """Start a round when DRBD reports a change."""
        async for _ in self._context.host.replicas.events():
            self._context.trigger("replica")

    async def _run(self, desired: DesiredReplica, steps: tuple[plans.Step, ...]) -> None:
        vm, state = desired.spec.vm, self._states[desired.spec.vm]
        try:
            for step in steps:
                if permissions.needs_check(step, steps) and not await self._is_permitted(desired, step, state):
                    break
                await run_step(self._context, desired, step, state)
                self._context.log.info("replica.step", vm=desired.name, step=repr(step))
        except (NoQuorum, OutcomeUnknown, Unavailable) as problem:
            # This retries without the queue's growing pause, since a guest may be waiting for the entry.
            if not state.waits_for_quorum:
                self._context.log.warning("replica.waits-for-quorum", vm=desired.name, detail=problem.detail)
            state.waits_for_quorum = True
            await asyncio.sleep(_QUORUM_RETRY_S)
            return
        except PreconditionFailed:
            # The log has changed since the plan, as by the end of a migration. The copy is intact, so this
            # must not end a request that waits for it.
            raise
        except Exception as error:  # bugs, too: a request that waits for this copy has to end
            failure = self._problems[vm] = as_problem(error)
            self._context.log.warning("replica.failed", vm=desired.name, code=failure.code, detail=failure.detail)
            raise
        state.waits_for_quorum = False
        self._has_taken_over |= ConfirmTakeover() in steps
        self._problems.pop(vm, None)

    async def _is_permitted(self, desired: DesiredReplica, step: plans.Step, state: LocalState) -> bool:
        """Return whether the log still permits a step that destroys data. Raises the problem if it does not answer."""
        context, vm = self._context, desired.spec.vm
        load = partial(load_replicas, context=context, vm=vm)
        if permissions.needs_entry(step):
            replica = next((each for each in await context.host.replicas.observe() if each.vm == vm), None)
            now_ms = context.clock.monotonic_ms()
            problem = self._problems.get(vm) or _lasting_problem(desired, replica, state, now_ms)
            rows = await read_after_own_entry(context, load, report=_report(desired, replica, problem))
        else:
            rows = await context.read(load)
        return any(permissions.is_unchanged(desired, now) for now in rows.desired)

    def _report_if_changed(
        self,
        desired: DesiredReplica,
        replica: ObservedReplica | None,
        problem: Problem | None,
        before: ObservedCopy | None,
        queue: WorkQueue,
        *,
        is_idle: bool = False,
    ) -> None:
        vm = desired.spec.vm
        subject = f"{vm} report"
        is_reported = not desired.is_removed or desired.is_restorable
        if not is_reported or subject in queue.active() or (replica is None and problem is None):
            return
        report = _report(desired, replica, problem)
        # A late report of the other node can mark this copy as detached when it has caught up already.
        has_caught_up = desired.was_detached and not desired.is_removed and report.shows_current_copy()
        ends_permission = False
        if replica is not None and is_idle and not desired.is_removed:
            ends_permission = permissions.has_needless_permission(desired, replica)
            report = msgspec.structs.replace(report, equal_in_attempt=permissions.equal_in_attempt(desired, replica))
        if before is None or _differs(report, before) or has_caught_up or ends_permission:
            queue.submit(subject, partial(self._propose, report))

    async def _propose(self, report: ReportReplica) -> None:
        try:
            with contextlib.suppress(PreconditionFailed):  # the report before a step has overtaken it
                await self._context.propose(report)
        except NoQuorum, OutcomeUnknown:  # a growing pause would let commands rely on an old report
            await asyncio.sleep(_CHECK_INTERVAL_S)


def _first_state(desired: DesiredReplica, report: ObservedCopy | None, now_ms: int) -> LocalState:
    """Return what a new process knows. Below feature level 3 it takes the last request for carried out."""
    return LocalState(
        applied_attempt=desired.attempt if desired.attach_requested is None else -1,
        failure=reported_failure(report.problem_code) if report else None,
        boot_wait_ends_ms=now_ms + plans.BOOT_WAIT_S * 1000 if desired.has_vm else 0,
    )


def _lasting_problem(
    desired: DesiredReplica, replica: ObservedReplica | None, state: LocalState, now_ms: int
) -> Problem | None:
    """Return what is wrong with a copy although no step has failed."""
    if replica is None:
        return None
    if replica.has_failed:
        return describe_failure(state.failure, desired.name) if state.failure else None
    waits = desired.has_vm and desired.was_detached and not replica.primary and replica.peer_disk != "up-to-date"
    if waits:
        return describe_doubt(desired.name)
    if plans.waits_after_boot(desired, replica, state, now_ms):
        if desired.waits_for_last_write:
            return describe_wait_for_last_write(desired.name, has_moved=desired.may_lack_last_write)
        return describe_boot_wait(desired.name, plans.BOOT_WAIT_S, may_lose_write=desired.may_lack_last_write)
    return None


def _differs(report: ReportReplica, before: ObservedCopy) -> bool:
    """Return whether a report says something new. What the cluster's feature level does not store is None."""
    return any(getattr(before, name) not in (getattr(report, name), None) for name in _REPORTED)


def _report(desired: DesiredReplica, replica: ObservedReplica | None, problem: Problem | None) -> ReportReplica:
    peers = replica.peers if replica else ()
    percent = min((peer.synced_percent for peer in peers), default=100)
    return ReportReplica(
        vm=desired.vm,
        node=desired.spec.node,
        is_primary=bool(replica and replica.primary) and not desired.has_abandoned_guest,
        disk=replica.known_disk if replica else "missing",
        connection=replica.connection if replica else "",
        synced_percent=percent if percent in (0, 100) else percent // _PERCENT_STEP * _PERCENT_STEP,
        changed_bytes=_rounded(max((peer.out_of_sync_bytes for peer in peers), default=0)),
        problem_code=problem.code if problem else "",
        problem=problem.detail[:1000] if problem else "",
        peer_disk=replica.peer_disk if replica else "unknown",
        peer=peers[0].node if peers else "",
    )


def _rounded(size: int) -> int:
    """Round a size up to a power of two, so that a busy disk without its copy is not reported all the time."""
    return 1 << (size - 1).bit_length() if size else 0
