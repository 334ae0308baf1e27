"""The part of a migration on the node that has the VM: it copies, and lets the log decide."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError, NotFound, Problem
from girginosvm.core.host.host_types import DiskCopySpec, DiskSpec, MigrationSpec, PowerState
from girginosvm.core.host.pool_paths import path_on_host
from girginosvm.core.host.tuning_types import Tuning
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.cluster.membership.service import api_address_of
from girginosvm.features.cluster.processor.pinning_service import tunings_on
from girginosvm.features.replication.firmware.tpm_transfer import report_last_tpm
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection.closed_interfaces import wait_for_old_guest
from girginosvm.features.replication.replica.readiness import why_not_released
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.settled_domain import settled_domain
from girginosvm.features.vm.migration.channel_process import Channels
from girginosvm.features.vm.migration.disks import NewDisk, moving_snapshots, new_disks
from girginosvm.features.vm.migration.former_files.rows import moving_files
from girginosvm.features.vm.migration.handover import is_handed_over
from girginosvm.features.vm.migration.offline_transfer import send_detached_disks, send_stopped_vm
from girginosvm.features.vm.migration.outcome import (
    CANCELLED,
    TARGET_REMOVED,
    end_migration,
    has_lost_target,
    host_shuts_down,
    is_over,
    propose_until_known,
    reason_to_end,
)
from girginosvm.features.vm.migration.records import Migration
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportMigrationStep
from girginosvm.features.vm.migration.serial_log_transfer import SerialLogSender
from girginosvm.features.vm.migration.snapshot_transfer import (
    disks_to_deduplicate,
    former_snapshot_files,
    send_snapshots,
    snapshot_files,
)
from girginosvm.features.vm.migration.waits import (
    CHECK_INTERVAL_S,
    SILENCE_LIMIT_MIN,
    StepReporter,
    Stopwatch,
    until_first_ends,
)
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.disk_access import DiskAccess, disk_access
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.features.vm.vm.on_host.shared_state import disk_readers
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.hypervisor.migration.channel import DETACHED_SOCKET, LOG_SOCKET, SNAPSHOTS_SOCKET
from girginosvm.state.reader import Reader

_PROGRESS_INTERVAL_S: Final = 1.0
# How often the connection of replicated disks is checked at the end of a migration, while the VM is paused.
_MAX_SYNC_CHECKS: Final = 60
# A copy has stalled when its percentage stays the same for this time, and for as long again as one percent takes at
# half of the lowest bandwidth that a user can set.
_STALL_LIMIT_MIN: Final = 10
_SLOWEST_BYTES_PER_MIN: Final = 30 * MIB
_HANDOVER_LIMIT_MIN: Final = 0.5
_INTERRUPTED: Final = HostError("live-migration-failed", phrase("girginosvm or libvirt was restarted on the source"))


class MigrationSource:
    """Carries out migrations on the node that has the VM. Each method can be repeated after a crash."""

    def __init__(self, context: NodeContext, step_executor: StepExecutor, channels: Channels) -> None:
        self._context = context
        self._step_executor = step_executor
        self._channels = channels
        # Migrations that may have begun to copy, by VM and generation.
        self._begun: set[tuple[str, int]] = set()
        self._is_first_round = True
        self._stalled: dict[tuple[str, int], Problem] = {}

    def note_migrations(self, copying: tuple[Migration, ...]) -> None:
        """Note which migrations have begun to copy.

        The reconciler calls this in each round. A migration that is copying in the first round was begun by an earlier
        process.
        """
        current = {(row.vm, row.generation) for row in copying}
        self._begun = current if self._is_first_round else self._begun & current
        self._is_first_round = False
        self._stalled = {key: problem for key, problem in self._stalled.items() if key in current}

    async def run(self, row: Migration) -> None:
        """Move the VM or its disks, and let the log decide where it runs. If that fails, it stays as it is.

        While the host cannot say what has become of the guest, this is repeated. Giving up is safe at any moment:
        nothing writes to the new disks before the log has completed the migration.
        """
        await wait_for_old_guest(self._context, row.vm)
        await disk_readers(self._context).release(row.vm)
        steps, failing = StepReporter(self._context, row), Stopwatch(self._context)
        while True:
            try:
                await (self._replace_disks(row, steps) if row.target == row.source else self._send(row, steps))
                return
            except HostError as error:
                reason = await self._reason_to_end(row)
                # A hung QEMU cannot be told to stop copying.
                if failing.minutes(True) >= SILENCE_LIMIT_MIN or (reason and error.code == "vm-not-responding"):
                    await end_migration(self._context, row, reason or error)
                    return
                await steps.show(_retrying(error))
            except NotFound as error:  # below feature level 3, its pool can be removed
                await end_migration(self._context, row, error)
                return
            await asyncio.sleep(_PROGRESS_INTERVAL_S)

    async def _send(self, row: Migration, steps: StepReporter) -> None:
        vm = row.vm
        if await self._context.read(lambda reader: is_handed_over(reader, vm)):
            await self._hand_over(row)
            return
        if row.is_offline:
            await self._move_offline(row, steps)
            return
        if not await self._has_left(vm):
            try:
                await self._copy(row, steps)
            except Problem as problem:
                self._remove_sockets(vm)
                if not await self._has_left(vm):
                    await self._context.host.migrations.cancel(vm)  # what a killed process has left
                    reason = await self._reason_to_end(row) or HostError("live-migration-failed", problem.cause)
                    await end_migration(self._context, row, reason)
                    return
        self._remove_sockets(vm)
        if await self._context.read(lambda reader: has_lost_target(reader, row)):
            await end_migration(self._context, row, TARGET_REMOVED)
            return
        if not await self._target_has_everything(row):
            detail = phrase(
                "the connection of its replicated disks was lost at the end; the VM starts again on its node"
            )
            await end_migration(self._context, row, HostError("replica-not-ready", detail))
            return
        await propose_until_known(
            self._context, CompleteMigration(vm=vm, node=self._context.node, generation=row.generation)
        )

    async def _move_offline(self, row: Migration, steps: StepReporter) -> None:
        """Copy a VM that is off, and complete its migration. Nothing changes here, so it can end at any moment."""
        try:
            await self._copy(row, steps)
            await self._require_wanted(row)
        except Problem as problem:
            reason = await self._reason_to_end(row) or HostError("live-migration-failed", problem.cause)
            await end_migration(self._context, row, reason)
            return
        finally:
            self._remove_sockets(row.vm)
        await propose_until_known(
            self._context, CompleteMigration(vm=row.vm, node=self._context.node, generation=row.generation)
        )

    async def _hand_over(self, row: Migration) -> None:
        """Complete the migration of a replicated VM that is off, as soon as this node has given its disks up."""
        context, waiting = self._context, Stopwatch(self._context)
        while not (reason := await context.read(lambda reader: reason_to_end(reader, row))):
            reason = await self._why_not_released(row.vm) or await report_last_tpm(context, row.vm)
            if reason is None:
                await propose_until_known(
                    context, CompleteMigration(vm=row.vm, node=context.node, generation=row.generation)
                )
                return
            if waiting.minutes() >= _HANDOVER_LIMIT_MIN or await self._has_guest(row.vm):
                break
            await asyncio.sleep(CHECK_INTERVAL_S)
        await end_migration(context, row, reason)

    async def _why_not_released(self, vm: str) -> HostError | None:
        """No lease would take a guest on shared disks off the network, so libvirt has to confirm that there is none."""
        context = self._context
        if not await context.read(partial(protections.is_without_copies, vm=vm)):
            return await why_not_released(context, vm)
        domain = await settled_domain(context, vm)
        if domain is None or domain.power in (PowerState.STOPPED, PowerState.CRASHED):
            return None
        return HostError("replica-in-use", phrase("the VM or another program still has its disks open"))

    async def _has_guest(self, vm: str) -> bool:
        """Whether libvirt shows a running guest. A handover does not depend on its answer."""
        with contextlib.suppress(HostError, TimeoutError):
            async with asyncio.timeout(_PROGRESS_INTERVAL_S):
                domains = await self._context.host.domains.observe((vm,))
            return any(domain.power is PowerState.RUNNING for domain in domains)
        return False

    async def _target_has_everything(self, row: Migration) -> bool:
        """Whether the replicated disks on the target have the last writes of the VM, which is paused now. A short
        interruption of the connection is waited for."""
        disks = await self._context.read(lambda reader: new_disks(reader, row, row.generation))
        access = disk_access(self._context, row.vm, disks)
        for _ in range(_MAX_SYNC_CHECKS):
            if await access.is_in_sync():
                return True
            await asyncio.sleep(CHECK_INTERVAL_S)
        return False

    # On one node:

    async def _replace_disks(self, row: Migration, steps: StepReporter) -> None:
        """Copy the VM's disks to other volumes of this node, and let the log decide which ones it has."""
        vm_id = row.vm
        disks: tuple[NewDisk, ...]
        disks = await self._context.read(
            lambda reader: () if is_over(reader, row) else new_disks(reader, row, row.generation)
        )
        if not disks:
            return
        if not await self._uses(vm_id, disks):
            try:
                await self._copy_disks(row, disks, steps)
            except Problem as problem:
                if not await self._uses(vm_id, disks):
                    await self._context.host.migrations.cancel(vm_id)  # a copy that a killed process has left
                    await end_migration(self._context, row, await self._reason_to_end(row) or problem)
                    return
        await propose_until_known(
            self._context, CompleteMigration(vm=vm_id, node=self._context.node, generation=row.generation)
        )

    async def _uses(self, vm: str, disks: tuple[NewDisk, ...]) -> bool:
        """Return whether QEMU has switched to the new disks. The VM is paused then, and its old disks equal the new."""
        domain = await settled_domain(self._context, vm)
        used = {disk.path for disk in domain.disks} if domain and domain.power is PowerState.PAUSED else set()
        # A disk that the guest does not have was copied before the others were switched.
        has_old = any(self._context.host_path(disk.old_path) in used for disk in disks)
        return not has_old and any(self._context.host_path(disk.path) in used for disk in disks)

    async def _copy_disks(self, row: Migration, disks: tuple[NewDisk, ...], steps: StepReporter) -> None:
        vm_id = row.vm
        if any(disk.is_shared for disk in disks):  # a database that is behind may lack the end of this very copy
            await self._context.propose(ReportMigrationStep(vm=vm_id, node=row.source, generation=row.generation))
        await self._require_wanted(row)
        vm: DesiredVm = await self._context.read(lambda reader: desired_vm(reader, self._context, vm_id))
        domain = await settled_domain(self._context, vm_id)
        # A process that was killed may have left it paused.
        if vm.power == "on" and (domain is None or domain.power not in (PowerState.RUNNING, PowerState.PAUSED)):
            raise HostError("domain-off", phrase("VM {vm} stopped while its disks were copied", vm=vm.name))
        await disk_access(self._context, vm_id, disks).wait_until_ready(steps.show)
        if created := tuple(disk for disk in disks if disk.is_created):
            await until_first_ends(self._create_volumes(vm, created), self._raise_when_unwanted(row))
        spec = DiskCopySpec(
            vm=vm_id,
            generation=row.generation,
            disks={
                self._context.host_path(disk.old_path): DiskSpec(self._context.host_path(disk.path), disk.format, "")
                for disk in disks
            },
            bandwidth_mib_s=row.bandwidth_mib_s,
            detect_zeroes=row.detect_zeroes,
        )
        await self._supervise(row, disks, steps, self._context.host.migrations.copy_disks(spec))

    async def _create_volumes(self, vm: DesiredVm, disks: tuple[NewDisk, ...]) -> None:
        for disk in disks:
            old = vm.disk(disk.number)
            path, pool = self._context.host_path(disk.path), self._context.host_path(disk.pool_path)
            volume = msgspec.structs.replace(old, path=path, format=disk.format, pool=pool, base="", full_copy=False)
            await self._step_executor.run(vm, plans.EnsureVolume(volume))

    def _remove_sockets(self, vm: str) -> None:
        for path in self._context.host.migrations.sockets(vm, is_target=False).values():
            Path(path).unlink(missing_ok=True)

    async def _has_left(self, vm: str) -> bool:
        """Whether libvirt has moved the VM to the target. Only then is it complete there."""
        domain = await settled_domain(self._context, vm)
        return domain is not None and domain.power is PowerState.STOPPED and domain.reason == "migrated"

    async def _reason_to_end(self, row: Migration) -> Problem | None:
        """Return why a migration has to end although its copy has not failed, or None."""
        reason: Problem | None = await self._context.read(lambda reader: reason_to_end(reader, row))
        if reason is None and self._context.host_shutdown.has_begun():
            return host_shuts_down(self._context)
        return reason or self._stalled.get((row.vm, row.generation))

    async def _require_wanted(self, row: Migration) -> None:
        if reason := await self._reason_to_end(row):
            raise reason

    async def _raise_when_unwanted(self, row: Migration) -> None:
        while True:
            await self._require_wanted(row)
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _copy(self, row: Migration, steps: StepReporter) -> None:
        vm_id, migrations = row.vm, self._context.host.migrations
        await self._require_wanted(row)
        if (vm_id, row.generation) in self._begun:  # the new disks are no longer empty
            raise _INTERRUPTED
        self._begun.add((vm_id, row.generation))

        def load(reader: Reader) -> tuple[tuple[NewDisk, ...], str, Tuning | None]:
            tuning = tunings_on(reader, row.target).get(vm_id)
            return new_disks(reader, row, row.generation), api_address_of(reader, row.target), tuning

        files = await self._context.read(lambda reader: self._load_files(reader, row))
        disks, address, tuning = await self._context.read(load)
        spec = MigrationSpec(
            vm=vm_id,
            generation=row.generation,
            disks={
                self._context.host_path(disk.old_path): path_on_host(disk.path, row.root)
                for disk in disks
                if disk.is_copied
            },
            bandwidth_mib_s=row.bandwidth_mib_s,
            detect_zeroes=row.detect_zeroes,
            root=str(self._context.settings.root),
            target_root=row.root,
            tuning=tuning,
            target_qemu=await self._context.read(partial(_qemu_version, node=row.target)),
        )
        await migrations.prepare_source(vm_id)
        sockets = migrations.sockets(vm_id, is_target=False)
        shared = await self._context.read(lambda reader: disks_to_deduplicate(reader, files))
        async with self._channels.open(row, sockets=sockets, host=parse_host_port(address)[0], snapshot_disks=shared):
            log = SerialLogSender(sockets[LOG_SOCKET], self._context.serial_log_path(vm_id))
            try:
                if row.is_offline:
                    copy = self._send_stopped(row, files, sockets[SNAPSHOTS_SOCKET])
                else:
                    copy = self._send_until_left(row, spec, files, sockets, disk_access(self._context, vm_id, disks))
                await self._supervise(row, disks, steps, copy)
                if reason := await log.finish():
                    self._context.log.warning("serial.incomplete", vm=vm_id, detail=reason)
            finally:
                await log.cancel()

    async def _send_until_left(
        self, row: Migration, spec: MigrationSpec, files: SnapshotFiles, sockets: dict[str, str], access: DiskAccess
    ) -> None:
        """Send the snapshots and the VM, and return as soon as it has left. libvirt then still closes its connection to
        the target, which takes half a minute if the link has just failed.

        The paused VM does not wait for that.
        """
        context, detached = self._context, set[str]()

        async def send_files() -> None:
            await self._send_former_files(row, sockets[SNAPSHOTS_SOCKET])
            if files.ids:
                show = partial(context.progress.__setitem__, row.vm)
                await send_snapshots(sockets[SNAPSHOTS_SOCKET], context.host.snapshots, files, show)
            if files.disks:
                detached.update(await send_detached_disks(context, row.vm, files, sockets[DETACHED_SOCKET]))

        await until_first_ends(send_files(), self._raise_when_unwanted(row))
        attached = {old: new for old, new in spec.disks.items() if old not in detached}
        end_limit = partial(self._channels.end_limit, row.vm)  # new writes would pile up, and be sent in the pause
        await until_first_ends(
            context.host.migrations.send(msgspec.structs.replace(spec, disks=attached), end_limit),
            self._wait_until_left(spec.vm, access),
        )

    def _load_files(self, reader: Reader, row: Migration) -> SnapshotFiles:
        if is_over(reader, row):  # the VM may have been deleted
            raise CANCELLED
        rows = moving_snapshots(reader, row)
        paths = (self._context.host_path(snapshot.memory_path) for snapshot in rows if snapshot.memory_path)
        return snapshot_files(reader, row, desired_vm(reader, self._context, row.vm), paths)

    async def _send_former_files(self, row: Migration, socket: str) -> None:
        context = self._context
        files = await context.read(lambda reader: former_snapshot_files(reader, context, row))
        if files.ids:
            await send_snapshots(socket, context.host.snapshots, files, partial(context.progress.__setitem__, row.vm))

    async def _send_stopped(self, row: Migration, files: SnapshotFiles, socket: str) -> None:
        await until_first_ends(self._send_former_files(row, socket), self._raise_when_unwanted(row))
        await until_first_ends(send_stopped_vm(self._context, row.vm, files, socket), self._raise_when_unwanted(row))

    async def _wait_until_left(self, vm: str, access: DiskAccess) -> None:
        while True:
            await asyncio.sleep(_PROGRESS_INTERVAL_S)
            with contextlib.suppress(HostError):
                if await self._context.host.migrations.progress(vm) is None and await self._has_left(vm):
                    return
            # Without the connection the target could not use its copy. If that were noticed only at the end, the VM
            # would have to boot again.
            if not await access.is_in_sync():
                raise HostError(
                    "replica-not-ready", phrase("the two copies of the VM's disks have lost their connection")
                )

    async def _supervise(
        self, row: Migration, disks: tuple[NewDisk, ...], steps: StepReporter, copy: Coroutine[Any, Any, None]
    ) -> None:
        """Run a copy, show its progress, and make it fail when it has stalled or is no longer wanted."""
        total_bytes = row.memory_bytes + sum(disk.size_bytes for disk in disks)
        try:
            await until_first_ends(copy, self._watch_progress(row, steps, total_bytes), self._cancel_when_unwanted(row))
        finally:
            self._context.progress.pop(row.vm, None)

    async def _watch_progress(self, row: Migration, steps: StepReporter, total_bytes: int) -> None:
        unchanged = Stopwatch(self._context)
        total_bytes += await self._context.read(lambda db: sum(file.size_bytes for file in moving_files(db, row.vm)))
        limit_min = _STALL_LIMIT_MIN + total_bytes // 100 // _SLOWEST_BYTES_PER_MIN
        while True:
            step = None
            try:
                if (percent := await self._context.host.migrations.progress(row.vm)) is not None:
                    self._context.progress[row.vm] = percent
            except HostError as error:
                step = _retrying(error)
            await steps.show(step)
            if unchanged.minutes(self._context.progress.get(row.vm)) >= limit_min:
                detail = phrase(
                    "the copy has made no progress for {minutes} minutes; the guest may write faster than its data "
                    "is copied",
                    minutes=limit_min,
                )
                self._stalled[row.vm, row.generation] = HostError("live-migration-failed", detail)
            await asyncio.sleep(_PROGRESS_INTERVAL_S)

    async def _cancel_when_unwanted(self, row: Migration) -> None:
        """Let the driver end the copy, which knows whether it is too late for that. Raises HostError if QEMU hangs."""
        host = self._context.host
        while True:  # it is repeated, because the copy may not have begun yet
            await asyncio.sleep(CHECK_INTERVAL_S)
            if await self._reason_to_end(row):
                self._channels.end_limit(row.vm)  # QEMU first waits for the data that is on its way
                try:
                    await settled_domain(self._context, row.vm)
                    await host.migrations.cancel(row.vm)
                except HostError as error:
                    if error.code == "vm-not-responding":
                        raise
                    self._context.log.warning("migration.cancel-failed", vm=row.vm, detail=error.detail)


def _qemu_version(reader: Reader, node: str) -> str:
    return reader.value("SELECT qemu FROM node WHERE id = ?", (node,)) or ""


def _retrying(error: HostError) -> Message:
    return message("step.again", why=as_value(error.detail, error.detail_message))
