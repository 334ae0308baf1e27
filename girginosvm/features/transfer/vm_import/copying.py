"""Carries an import out on the node of its VM. Each step can be repeated, and its result is in the log."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial
from typing import Any, Final

from msgspec import UNSET
from msgspec.structs import replace

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.converter.file_jobs import CopyFiles, DescribeFiles, DriverResult, InstallDrivers
from girginosvm.core.converter.remote_jobs import CopyRemote
from girginosvm.core.converter.source import SourceVm, TargetDisk
from girginosvm.core.errors import ErrorInfo, HostError, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.transfer.vm_import import downloads, local_files, trial_boot
from girginosvm.features.transfer.vm_import.guest.access import GuestAccess
from girginosvm.features.transfer.vm_import.kept_credentials import import_credentials
from girginosvm.features.transfer.vm_import.reports import ReportImport
from girginosvm.features.transfer.vm_import.responses import Trial
from girginosvm.features.transfer.vm_import.task import ImportTask, get_task
from girginosvm.features.transfer.vm_import.waves import import_turns
from girginosvm.features.vm.vm.desired_state import DesiredDisk
from girginosvm.features.vm.vm.on_host.plan import EnsureVolume
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.tasks import TaskResult

_FINAL: Final = ("import-source-changed", "volume-lost")
# These pass by themselves. The last two come from a node that has not applied the request yet.
_TRANSIENT: Final = ("ssh-unreachable", "node-unreachable", "import-ended", "vm-busy")
_MAX_ATTEMPTS: Final = 10
# An attempt that has lasted so long has made progress, so the attempts are counted anew.
_PROGRESS_MS: Final = 300_000
_REPORT_RETRY_S: Final = 2.0
_HOLDER_RETRY_S: Final = 30.0
_POOL_RETRY_S: Final = 10.0


def _is_final(problem: Problem, task: ImportTask) -> bool:
    """Whether no later pass could succeed, so that the VM is deleted."""
    if problem.code in ("import-source-invalid", "import-source-missing", "import-unsupported"):
        return not (task.origin.url and task.has_pass)  # on a host that has been read completely, the fault may pass
    return problem.code in _FINAL or problem.code.startswith("image-")


def _reported(problem: Problem) -> ErrorInfo:
    return ErrorInfo(problem.code, problem.detail[:1000], problem.reported_message)


class _Overtaken(Exception):
    """A user has asked for something else."""


class _Import:
    """Takes the steps of one import until its disks are ready."""

    def __init__(self, work: TaskContext) -> None:
        self._work = work
        self._node = work.node
        self._failures = 0
        self._fetched: SourceVm | None = None
        self._turns = import_turns(work.node)
        self._guest = GuestAccess(work)

    async def run(self) -> TaskResult:
        """Return when the VM can be started. Raises the problem that ends the import."""
        try:
            while not (task := await self._load()).is_ready:
                with contextlib.suppress(_Overtaken):
                    await self._take_step(task)
        finally:
            await self._guest.close()
        await self._keep_trying(self._require_volumes)
        try:
            return await self._keep_trying(partial(trial_boot.add_boot_entry, self._work), _MAX_ATTEMPTS)
        except Problem as problem:
            return {"loader_problem": problem.detail[:300]}

    async def _take_step(self, task: ImportTask) -> None:
        if trial := task.running_trial:
            await self._report(await self._try_copy(task, trial))
        elif task.state in ("waiting", "paused"):
            await self._wait_for_user(task)
        elif task.is_copied and task.writes_network is True:  # virt-v2v then puts the files into the initramfs
            await self._report(await self._write_network(task))
        else:
            await self._attempt(task)

    async def _keep_trying[T](self, step: Callable[[], Awaitable[T]], attempts: float = math.inf) -> T:
        """A pool or a libvirt that does not answer must not cost the copy."""
        while True:
            try:
                return await step()
            except Problem as error:
                if error.code in _FINAL or not (attempts := attempts - 1):
                    raise
                await self._work.show(message("step.again", why=as_value(error.detail, error.detail_message)))
                await asyncio.sleep(_POOL_RETRY_S)

    async def _load(self) -> ImportTask:
        return await self._node.read(lambda reader: get_task(reader, self._work.vm.id))

    async def _wait_for_user(self, task: ImportTask) -> None:
        step = message("step.import-waiting")
        if task.state == "paused" and task.problem:
            step = message("step.import-paused", why=as_value(task.problem.detail, task.problem.detail_said))
        await self._work.show(step)
        if task.state == "waiting":
            await self._guest.prepare_for_wait(task)
        else:
            await self._guest.close()
        if task.state == "waiting" and task.wave is not UNSET:
            async with self._until_request(task):
                await self._check_credentials(task)
        await self._wait_for_request(task)

    async def _check_credentials(self, task: ImportTask) -> None:
        """Say before the sources are shut down that a restart has cost the credentials."""
        while True:
            try:
                await downloads.fetch_credentials(self._node, self._work.vm.id, task.origin)
            except Problem as problem:
                if problem.code == "node-unreachable":
                    await asyncio.sleep(_HOLDER_RETRY_S)
                    continue
                if problem.code == "import-credentials-needed":
                    await self._report(
                        replace(self._new_report(task), lost_ticket=task.origin.ticket, problem=_reported(problem))
                    )
            return

    async def _wait_for_request(self, task: ImportTask) -> None:
        await self._turns.wait_for_request(self._work.vm.id, task.request + 1)
        self._failures = 0

    @contextlib.asynccontextmanager
    async def _until_request(self, task: ImportTask) -> AsyncIterator[None]:
        """End the wait in the block with ``_Overtaken`` when a user asks for something else."""

        async def interrupt() -> None:
            await self._wait_for_request(task)
            scope.reschedule(0)

        scope, watcher = asyncio.timeout(None), asyncio.create_task(interrupt())
        try:
            async with scope:
                yield
        except TimeoutError:
            raise _Overtaken from None
        finally:
            watcher.cancel()

    def _new_report(self, task: ImportTask) -> ReportImport:
        return ReportImport(vm=self._work.vm.id, node=self._node.node, task=self._work.index, request=task.request)

    async def _try_copy(self, task: ImportTask, trial: Trial) -> ReportImport:
        """A guest that is left by an interruption is ended before the next pass or trial."""
        report = self._new_report(task)
        try:
            await trial_boot.end_trial(self._work)
            async with self._until_request(task):
                network = await self._guest.write(task)
            await self._work.show(message("step.import-trial"))
            found = {each.mac: each.addresses for each in network.interfaces} if network else {}
            test = await trial_boot.start_trial(self._work, found)
            async with self._until_request(task):
                has_answered = await trial_boot.watch_trial(self._work, test, trial.duration_s)
            report = replace(report, tried=test.results)
            trial = replace(trial, result="passed" if has_answered else "unconfirmed")
        except Problem as problem:
            trial = replace(trial, result="failed", problem=_reported(problem))
        trial = replace(trial, has_screenshot=await trial_boot.save_screenshot(self._work))
        await self._keep_trying(partial(trial_boot.end_trial, self._work))
        return replace(report, trial=trial)

    async def _attempt(self, task: ImportTask) -> None:
        step = self._install_drivers if task.is_copied else self._copy_remote if task.origin.url else self._copy_file
        report, began_ms = self._new_report(task), self._node.clock.monotonic_ms()
        if task.last_trial:
            await self._keep_trying(partial(trial_boot.end_trial, self._work))
        try:
            if task.origin.url and not task.is_copied:  # the node that has them may restart while this one waits
                await downloads.fetch_credentials(self._node, self._work.vm.id, task.origin)
            async with self._turn(task):
                report = await step(task, report)
        except Problem as problem:
            if _is_final(problem, task):
                raise
            if (await self._load()).origin != task.origin:  # new credentials have come for all VMs of the host
                return
            self._failures = 1 if self._node.clock.monotonic_ms() - began_ms > _PROGRESS_MS else self._failures + 1
            if problem.code in _TRANSIENT and self._failures < _MAX_ATTEMPTS:
                await self._work.show(message("step.again", why=as_value(problem.detail, problem.detail_message)))
                delay_s = retry_delay_s(self._failures, first_s=2, max_s=120)
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._wait_for_request(task), delay_s)
                return
            report = replace(report, problem=_reported(problem))
        await self._report(report)

    @contextlib.asynccontextmanager
    async def _turn(self, task: ImportTask) -> AsyncIterator[None]:
        """A source that was shut down for its last pass does not wait for the other imports of this node."""
        slots, vm = self._node.workers.import_slots, self._work.vm.id
        async with contextlib.AsyncExitStack() as stack:
            async with self._until_request(task):
                if task.wave is not UNSET:
                    await self._turns.wait_for_request(vm, task.request)
                if self._turns.is_held(vm):
                    await self._work.show(message("step.import-wave"))
                    await self._turns.wait_for_turn(vm)
                if not task.is_urgent:
                    if slots.locked():
                        await self._work.show(message("step.import-queued"))
                    await stack.enter_async_context(slots)
                elif task.is_copied:
                    await stack.enter_async_context(self._turns.driver_slots)
            if (await self._load()).request != task.request:  # a request for the last pass also brings the turn
                raise _Overtaken
            yield

    async def _copy_remote(self, task: ImportTask, report: ReportImport) -> ReportImport:
        task = replace(task, origin=(now := await self._load()).origin, bandwidth_mib_s=now.bandwidth_mib_s)
        source = await downloads.fetch_credentials(self._node, self._work.vm.id, task.origin)
        await self._work.show(message("step.import-copying"))
        self._guest.prepare_for_pass(task)
        began_ms = self._node.clock.monotonic_ms()
        async with self._open(self._work.vm.disks) as targets:
            job = CopyRemote(
                source,
                task.source,
                targets,
                is_last=task.is_last,
                bandwidth_mib_s=task.bandwidth_mib_s,
                disks=task.disk_choice,
                clears_rest=task.last_trial is not None,
            )
            with import_credentials(self._node).signing_in(task.origin.ticket):
                result = await self._node.workers.run(job, operation=task.operation)
        report = replace(report, took_ms=0 if result.was_locked else self._node.clock.monotonic_ms() - began_ms)
        if not (task.is_last or result.was_locked):
            with contextlib.suppress(_Overtaken):  # the next pass is followed by a read as well
                async with self._until_request(task):
                    report = replace(report, network=await self._guest.read(task))
        return replace(report, copied_bytes=result.copied_bytes, done_disks=len(targets) if task.is_last else 0)

    async def _copy_file(self, task: ImportTask, report: ReportImport) -> ReportImport:
        """Copy the next disk. A crash may have left the tables of its volume inconsistent, so it gets a new one."""
        directory = str(local_files.directory_of(self._node, task.origin.ticket))
        if task.origin.holder != self._node.node and self._fetched is None:
            await self._work.show(message("step.import-fetching"))
            await downloads.fetch_files(self._node, self._work.vm.id, task.origin)
            async with self._node.workers.unpacking_slot:
                self._fetched = await self._node.workers.run(DescribeFiles(directory, task.disk_choice))
        await self._work.show(message("step.import-copying"))
        self._guest.prepare_for_pass(task)
        *done, disk = self._work.vm.disks[: task.done_disks + 1]
        await self._node.host.volumes.remove(disk.path)
        async with self._open([disk]) as opened:
            targets = (*(TargetDisk(each.path, each.format) for each in done), *opened)
            expected = replace(task.source, identity=(self._fetched or task.source).identity)
            job = CopyFiles(directory, expected, targets, done=len(done), disks=task.disk_choice)
            result = await self._node.workers.run(job, operation=task.operation)
        return replace(report, copied_bytes=task.copied_bytes + result.copied_bytes, done_disks=len(targets))

    async def _write_network(self, task: ImportTask) -> ReportImport:
        report = self._new_report(task)
        try:
            await self._work.reload()  # for the leases
            return replace(report, network=await self._guest.write(task), ends_network=True)
        except Problem as problem:  # the disks have refused a part of the changes
            await self._keep_trying(self._require_volumes)
            return replace(report, problem=_reported(problem))

    async def _install_drivers(self, task: ImportTask, report: ReportImport) -> ReportImport:
        if self._node.settings.fake_host:  # its disks contain no system
            return replace(report, drivers=DriverResult())
        await self._work.show(message("step.import-drivers"))
        await self._require_volumes()
        vm = self._work.vm
        system = replace(task.source, os=vm.options.os, firmware=vm.firmware)
        scratch = str(local_files.directory_of(self._node, vm.id))
        async with self._open(vm.disks) as targets:
            job = InstallDrivers(system, targets, scratch, uses_kvm=(await self._node.host.facts.kvm()).works)
            return replace(report, drivers=await self._node.workers.run(job))

    @contextlib.asynccontextmanager
    async def _open(self, disks: Sequence[DesiredDisk]) -> AsyncIterator[tuple[TargetDisk, ...]]:
        async with contextlib.AsyncExitStack() as stack:
            targets = []
            for disk in disks:
                await self._work.steps.run(self._work.vm, EnsureVolume(disk))
                opened = await stack.enter_async_context(
                    self._node.host.volumes.fill(DiskSpec(disk.path, disk.format, ""))
                )
                targets.append(TargetDisk(opened.path, opened.format))
            yield tuple(targets)

    async def _require_volumes(self) -> None:
        """A new VM would get an empty disk in place of one that has been lost since it was copied."""
        disks = self._work.vm.disks
        pools = dict.fromkeys(disk.pool for disk in disks)
        present = {volume.path for pool in pools for volume in await self._node.host.volumes.observe(pool)}
        if lost := [disk.path for disk in disks if disk.path not in present]:
            raise HostError("volume-lost", phrase("the disk {path} was lost during the import", path=lost[0]))

    async def _report(self, report: ReportImport) -> None:
        """Wait for a quorum, so that an election does not cost the work of hours."""
        while True:
            with contextlib.suppress(NoQuorum, OutcomeUnknown, Unavailable):
                await self._node.propose(report)
                return
            await asyncio.sleep(_REPORT_RETRY_S)


HANDLERS: Final[dict[type, Any]] = {ImportTask: TaskHandler(run=lambda work, _: _Import(work).run())}
