"""Carries out the drills that are this node's turn, and begins the monthly comparisons."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.errors import (
    HostError,
    NoQuorum,
    NotFound,
    OutcomeUnknown,
    Problem,
    Unavailable,
)
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.drill import plan
from girginosvm.features.ha.drill.commands import BeginComparison, MoveForDrill, ReportDrill
from girginosvm.features.ha.drill.plan import Verdict
from girginosvm.features.ha.drill.proof_records import DrillRun
from girginosvm.features.ha.drill.trial_boot import TrialBoot
from girginosvm.features.replication.replica import disks as replica_disks
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.host_turns import is_run_at_work
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.automatic.mover import Mover
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency
from girginosvm.features.vm.vm.on_host.task_executor import wait_until
from girginosvm.state.reader import Reader

_POLL_S: Final = 2.0
# DRBD enlarges no disk while it compares it. So it gets parts that take less than a minute at its lowest rate.
_PART_BYTES: Final = GIB


class DrillReconciler:
    """Gives each drill a task. After a restart of the agent, a trial boot or a comparison begins again."""

    name = "drill"
    watched_tables = ("drill_run",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._mover = Mover(context)
        self._trial = TrialBoot(context)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while any node has a drill, which may change hands."""
        node = self._context.node
        if self._trial.is_left_over():
            queue.keep_running("leftover", self._trial.delete_leftover)
        workers, due = await self._context.read(lambda reader: (_workers(reader), plan.due_comparison(reader, node)))
        if bool(workers or due) and await self._context.read(is_run_at_work):  # a drill fails beside a drained host
            return _POLL_S
        for run, worker in workers:
            if worker == node:
                queue.keep_running(f"{run.vm} {run.depth}", partial(self._work, run))
        if due:
            await self._context.propose(BeginComparison(vm=due, node=node))
        return _POLL_S if workers else None

    async def _work(self, run: DrillRun) -> None:
        """Do the next step of a drill, and report its end. A step without a verdict is repeated after a pause."""
        context = self._context
        steps = {"check": self._check, "boot": self._boot, "switch": self._switch, "compare": self._compare}
        try:
            verdict = await context.read(partial(plan.early_end, run=run)) or await steps[run.depth](run)
        except HostError as error:
            verdict = plan.failure(error)
        except NotFound:  # the VM was deleted, and its drill with it
            verdict = None
        if verdict is None:
            await asyncio.sleep(_POLL_S)
            return
        await context.propose(ReportDrill(vm=run.vm, node=context.node, drill=run.created_index, **verdict._asdict()))

    async def _check(self, run: DrillRun) -> Verdict | None:
        return await self._context.read(lambda reader: plan.judge_check(reader, run, self._now_ms(reader)))

    async def _boot(self, run: DrillRun) -> Verdict | None:
        return await self._trial.run(run) if self._context.node == run.standby else None

    async def _switch(self, run: DrillRun) -> Verdict | None:
        context = self._context
        verdict = await context.read(lambda reader: plan.judge_switch(reader, run, self._now_ms(reader)))
        if verdict is None:
            command = MoveForDrill(vm=run.vm, node=context.node, drill=run.created_index)
            try:
                await self._mover.try_move(Move(run.vm, command, Urgency.ROUTINE, partial(plan.may_move, run=run)))
            except NoQuorum, OutcomeUnknown:
                raise
            except Problem as refusal:
                is_brief = isinstance(refusal, Unavailable) and refusal.code != "replica-outdated"
                return None if is_brief else plan.failure(refusal)
        return verdict

    async def _compare(self, run: DrillRun) -> Verdict | None:
        """Compare all disks part by part. It begins again if the VM gets other disks, or another node."""
        context, different_bytes = self._context, 0
        disks = await context.read(lambda reader: replica_disks.disks_of(reader, run.vm))

        def goes_on(reader: Reader) -> bool:
            return plan.is_turn_of(reader, run, context.node) and replica_disks.disks_of(reader, run.vm) == disks

        parts = [(disk, start) for disk in disks for start in range(0, disk.size_bytes, _PART_BYTES)]
        for disk, start in parts:
            await wait_until(partial(context.read, lambda reader: not plan.is_busy(reader, run.vm)))
            if not await context.read(goes_on):
                return None
            end = min(start + _PART_BYTES, disk.size_bytes)
            try:
                found = await context.host.replicas.compare(run.vm, disk.volume_number, start, end)
            except HostError as error:
                if error.code not in ("replica-not-ready", "replica-missing"):
                    raise
                return _judge_copies(different_bytes) if different_bytes else Verdict("skipped", plan.NOT_IN_SYNC)
            different_bytes = max(different_bytes, found)
        return _judge_copies(different_bytes)

    def _now_ms(self, reader: Reader) -> int:
        return self._context.log_clock.now_ms(reader.log_time_ms)


def _judge_copies(different_bytes: int) -> Verdict:
    if not different_bytes:
        return plan.PASSED
    return Verdict("failed", phrase("the copies differ in {size}", size=format_size(different_bytes)))


def _workers(reader: Reader) -> list[tuple[DrillRun, str]]:
    runs = reader.load(DrillRun, "SELECT * FROM drill_run ORDER BY created_index, vm, depth")
    return [(run, plan.worker_of(reader, run)) for run in runs]
