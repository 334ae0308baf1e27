"""Makes the backups of this node's VMs, and ends the exports that no backup needs."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.backup.jobs import MAX_LONG_JOBS
from girginosvm.core.errors import Conflict, HostError, PreconditionFailed, Problem, as_problem
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup import runs
from girginosvm.features.backup.vm_backup.attempt import back_up
from girginosvm.features.backup.vm_backup.records import BackupRun, find_run
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup, Failure, ReportVmBackup
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.on_host.shared_state import disk_readers
from girginosvm.state.reader import Reader

_POLL_S: Final = 1.0
# What a user has requested comes first, then the VM whose last backup is the oldest.
_RUNS_SQL: Final = """SELECT * FROM backup_run r WHERE node = ? ORDER BY attempts = 0, policy <> '',
  (SELECT max(taken_at_ms) FROM vm_backup b WHERE b.vm = r.vm AND +b.destination = r.destination), created_index, vm"""


class _Work(msgspec.Struct):
    """What this process does for a run."""

    backup: str
    has_turn: bool = True  # it has a worker's slot, or waits for one
    releases: int = 0  # how often other work has asked for the disks
    reason: Problem | None = None  # why it has to end
    scope: asyncio.Timeout | None = None  # interrupts it
    export_ended: asyncio.Event | None = None  # None until it uses the disks

    def interrupt(self, why: Message) -> None:
        """End the work, but not its cleanup and its report."""
        if self.reason is None:
            self.reason = Conflict("backup-cancelled", phrase("the backup was cancelled: {reason}", reason=why))
            if self.scope is not None:
                self.scope.reschedule(0)


class BackupReconciler:
    """Runs the backups of this node in turn. One that a restart has interrupted begins again."""

    name = "vm_backup"
    watched_tables = ("backup_run",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._work: dict[str, _Work] = {}
        # The VMs that may have an export. None until the host was asked.
        self._leftovers: set[str] | None = None
        disk_readers(context).end_backup = self._release_disks

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start and interrupt work. Returns the seconds until the next round, or None to wait for a change."""
        rows, ready = await self._context.read(self._load)
        wanted = {run.id for run in rows}
        for work in self._work.values():
            if work.backup not in wanted:
                work.interrupt(phrase("it is no longer wanted"))
        self._leftovers = {export.vm for export in await self._context.host.disk_exports.observe()}
        for vm in sorted(self._leftovers - self._work.keys() - disk_readers(self._context).exporting_vms):
            queue.keep_running(f"{vm} export", partial(self._end_export, vm))
        for run in rows:
            self._steer(run, queue, is_ready=run.id in ready)
        return _POLL_S if rows else None

    def _load(self, reader: Reader) -> tuple[list[BackupRun], set[str]]:
        rows = reader.load(BackupRun, _RUNS_SQL, (self._context.node,))
        self._context.log_clock.record_timestamp(reader.log_time_ms)
        return rows, {run.id for run in rows if runs.can_begin(reader, run)}

    def _steer(self, run: BackupRun, queue: WorkQueue, *, is_ready: bool) -> None:
        why = self._reason_to_end(run)
        if work := self._work.get(run.vm):
            if why and work.backup == run.id:
                work.interrupt(why)
            return
        has_turn = is_ready and sum(work.has_turn for work in self._work.values()) < MAX_LONG_JOBS
        if (why or has_turn) and queue.active().isdisjoint((run.vm, f"{run.vm} export")):
            work = self._work[run.vm] = _Work(run.id)
            if why:
                work.interrupt(why)
            queue.submit(run.vm, partial(self._run, run, work))

    def _reason_to_end(self, run: BackupRun) -> Message | None:
        if self._context.host_shutdown.has_begun():
            return phrase("its host is shutting down")
        if run.deadline_ms and run.deadline_ms <= self._context.log_clock.now_ms():
            return phrase("the window of its backup policy has ended")
        return None

    async def _run(self, run: BackupRun, work: _Work) -> None:
        try:
            report = await self._attempt(run, work)
            work.has_turn = False
            with contextlib.suppress(PreconditionFailed):
                if report is not None:
                    await deliver(self._context, report)
        finally:
            del self._work[run.vm]

    async def _attempt(self, run: BackupRun, work: _Work) -> ReportVmBackup | None:
        """Return the report of the end of a run, or None if it has not begun."""
        report = partial(ReportVmBackup, vm=run.vm, node=run.node, backup=run.id)
        if work.reason is not None:
            return report(failure=Failure.of(work.reason))
        try:
            async with asyncio.timeout(None) as work.scope, self._context.workers.slot():
                begun = await self._begin(run, work)
                if begun is None:
                    return None
                work.export_ended = asyncio.Event()
                return await back_up(self._context, begun)
        except Exception as error:  # bugs, too: a run that never ends would keep users from the disks of their VM
            work.scope, problem = None, work.reason or as_problem(error)
            self._context.log.warning("vm.backup-failed", vm=run.vm, code=problem.code, detail=problem.detail)
            if work.export_ended is not None:
                with contextlib.suppress(HostError):  # a later round tries again
                    await self._end_export(run.vm)
            return report(failure=Failure.of(problem))
        finally:
            work.scope = None
            if work.export_ended is not None:
                work.export_ended.set()

    async def _begin(self, run: BackupRun, work: _Work) -> BackupRun | None:
        """Return the run if the log lets it begin now."""
        with contextlib.suppress(PreconditionFailed):
            await deliver(self._context, BeginVmBackup(vm=run.vm, node=run.node, backup=run.id))
        while True:
            releases = work.releases
            now = await self._context.read(lambda reader: find_run(reader, run.vm))
            if releases == work.releases:  # otherwise the log may have cancelled it since the read
                break
        return now if now is not None and now.id == run.id and now.attempts > run.attempts else None

    async def _end_export(self, vm: str) -> None:
        if vm in disk_readers(self._context).exporting_vms:
            return
        leftovers = set() if self._leftovers is None else self._leftovers
        leftovers.add(vm)
        await self._context.host.disk_exports.finish(vm, succeeded=False)
        leftovers.discard(vm)

    async def _release_disks(self, vm: str) -> None:
        """See ``DiskReaders.release``. Without a backup of the VM this costs nothing."""
        work = self._work.get(vm)
        if work is not None:
            work.releases += 1
        if work is not None and work.export_ended is not None:
            work.interrupt(phrase("the disks of the VM were needed for other work"))
            await work.export_ended.wait()
        elif self._leftovers is None or vm in self._leftovers:
            with contextlib.suppress(HostError):  # the caller meets the same error
                await self._end_export(vm)
