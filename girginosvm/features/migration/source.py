"""The part of a migration on the node that has the VM: it copies, and lets the log decide."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.errors import HostError, Problem, Unavailable
from girginosvm.core.host.host_types import DiskCopySpec, DiskSpec, MigrationSpec, PowerState
from girginosvm.core.host.hung_domains import find_settled, is_hung
from girginosvm.core.host.pool_paths import path_on_host
from girginosvm.core.host.tuning_types import Tuning
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.parsing.host_port import parse_host_port
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.membership.service import api_address_of, membership_of
from girginosvm.features.migration.channel_process import ChannelProcess
from girginosvm.features.migration.disks import NewDisk, new_disks
from girginosvm.features.migration.outcome import end_migration, host_shuts_down, propose_until_known
from girginosvm.features.migration.records import Migration
from girginosvm.features.migration.reports import (
    CompleteMigration,
)
from girginosvm.features.migration.serial_log_transfer import SerialLogSender
from girginosvm.features.migration.snapshot_transfer import send_snapshots, snapshot_files
from girginosvm.features.pinning.service import tunings_on
from girginosvm.features.replica.readiness import is_in_sync, wait_until_ready
from girginosvm.features.snapshot.service import snapshots_of
from girginosvm.features.vm.desired_state import DesiredVm
from girginosvm.features.vm.on_host import plan as plans
from girginosvm.features.vm.on_host.load_desired import desired_vm, desired_vms
from girginosvm.features.vm.on_host.step_executor import StepExecutor
from girginosvm.hypervisor.migration.channel import LOG_SOCKET, SNAPSHOTS_SOCKET
from girginosvm.state.reader import Reader

_PROGRESS_INTERVAL_S: Final = 1.0
_CHECK_INTERVAL_S: Final = 0.5
# How often the connection of replicated disks is checked at the end of a migration, while the VM is paused.
_MAX_SYNC_CHECKS: Final = 60
_CANCELLED: Final = HostError("migration-cancelled", phrase("the migration was cancelled"))
_TARGET_REMOVED: Final = HostError("node-removed", phrase("the target was removed from the cluster"))
_INTERRUPTED: Final = HostError("live-migration-failed", phrase("girginosvm or libvirt was restarted on the source"))


class MigrationSource:
    """Carries out migrations on the node that has the VM. Each method can be repeated after a crash."""

    def __init__(self, context: NodeContext, step_executor: StepExecutor) -> None:
        self._context = context
        self._step_executor = step_executor
        # Migrations that may have begun to copy, by VM and generation.
        self._begun: set[tuple[str, int]] = set()
        self._is_first_round = True

    def note_migrations(self, outgoing: tuple[Migration, ...]) -> None:
        """Note which migrations have begun to copy.

        The reconciler calls this in each round. A migration that is copying in the first round was begun by an earlier
        process.
        """
        copying = {(row.vm, row.generation) for row in outgoing if row.state == "copying"}
        self._begun = copying if self._is_first_round else self._begun & copying
        self._is_first_round = False

    async def send(self, row: Migration, *, is_target_away: bool) -> None:
        """Move the VM, and let the log decide where it runs. If the migration fails, it stays here."""
        vm = row.vm
        if row.state == "preparing":
            if row.cancelled:
                await end_migration(self._context, row, _CANCELLED)
            elif await self._has_lost_target(row):
                await end_migration(self._context, row, _TARGET_REMOVED)
            elif is_target_away:
                await end_migration(
                    self._context, row, Unavailable("node-unreachable", phrase("the target became unreachable"))
                )
            return
        if not await self._has_left(vm):
            try:
                await self._copy(row)
            except Problem as problem:
                if not await self._has_left(vm):
                    await self._context.host.migrations.cancel(vm)  # what a killed process has left
                    self._remove_sockets(vm)
                    reason = HostError("live-migration-failed", problem.cause)
                    await end_migration(self._context, row, await self._why_it_ended(vm, reason))
                    return
        self._remove_sockets(vm)
        if await self._has_lost_target(row):
            await end_migration(self._context, row, _TARGET_REMOVED)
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

    async def cancel(self, row: Migration, stop_copying: Callable[[], None]) -> None:
        """Make the copy of a cancelled migration fail.

        A hung QEMU cannot be told to stop copying, and its VM takes no request to power off while it migrates. So such
        a migration ends in the log first, and ``stop_copying`` is called afterwards.
        """
        vm = row.vm
        if any(domain.id == vm and is_hung(domain) for domain in await self._context.host.domains.observe()):
            await end_migration(self._context, row, _CANCELLED)
            stop_copying()
            self._remove_sockets(vm)
            return
        try:
            await self._context.host.migrations.cancel(vm)
        except HostError as error:
            self._context.log.warning("migration.cancel-failed", vm=vm, detail=error.detail)
        await asyncio.sleep(_CHECK_INTERVAL_S)  # the next round repeats it if the copy had not begun yet

    async def _target_has_everything(self, row: Migration) -> bool:
        """Whether the replicated disks on the target have the last writes of the VM, which is paused now. A short
        interruption of the connection is waited for."""
        disks = await self._context.read(lambda reader: new_disks(reader, row, row.generation))
        if not any(disk.is_replicated for disk in disks):
            return True
        for _ in range(_MAX_SYNC_CHECKS):
            if await is_in_sync(self._context, row.vm):
                return True
            await asyncio.sleep(_CHECK_INTERVAL_S)
        return False

    # On one node:

    async def replace_disks(self, row: Migration) -> None:
        """Copy the VM's disks to other volumes of this node, and let the log decide which ones it has."""
        vm_id = row.vm
        disks: tuple[NewDisk, ...]
        disks = await self._context.read(lambda reader: new_disks(reader, row, row.generation))
        if not await self._uses(vm_id, disks):
            try:
                await self._copy_disks(row, disks)
            except Problem as problem:
                if not await self._uses(vm_id, disks):
                    await self._context.host.migrations.cancel(vm_id)  # a copy that a killed process has left
                    await end_migration(self._context, row, await self._why_it_ended(vm_id, problem))
                    return
        await propose_until_known(
            self._context, CompleteMigration(vm=vm_id, node=self._context.node, generation=row.generation)
        )

    async def _uses(self, vm: str, disks: tuple[NewDisk, ...]) -> bool:
        """Return whether QEMU has switched to the new disks. The VM is paused then, and its old disks equal the new."""
        new = {self._context.host_path(disk.path) for disk in disks}
        domain = find_settled(await self._context.host.domains.observe(), vm)
        return domain is not None and domain.power is PowerState.PAUSED and new <= {disk.path for disk in domain.disks}

    async def _copy_disks(self, row: Migration, disks: tuple[NewDisk, ...]) -> None:
        vm_id = row.vm
        self._require_wanted(row)
        vm: DesiredVm = await self._context.read(
            lambda reader: next(vm for vm in desired_vms(reader, self._context) if vm.id == vm_id)
        )
        domain = find_settled(await self._context.host.domains.observe(), vm_id)
        # A process that was killed may have left it paused.
        if vm.power == "on" and (domain is None or domain.power not in (PowerState.RUNNING, PowerState.PAUSED)):
            raise HostError("domain-off", phrase("VM {vm} stopped while its disks were copied", vm=vm.name))
        if any(disk.is_replicated for disk in disks):
            await wait_until_ready(self._context, vm_id)
        else:
            for old, disk in zip(vm.disks, disks, strict=True):
                path = self._context.host_path(disk.path)
                pool = self._context.host_path(disk.pool)
                volume = msgspec.structs.replace(
                    old, path=path, format=disk.format, pool=pool, base="", full_copy=False
                )
                await self._step_executor.run(vm, plans.EnsureVolume(volume))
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
        watcher = asyncio.create_task(self._watch_progress(vm_id))
        try:
            await self._context.host.migrations.copy_disks(spec)
        finally:
            watcher.cancel()
            self._context.progress.pop(vm_id, None)

    def _remove_sockets(self, vm: str) -> None:
        for path in self._context.host.migrations.sockets(vm, is_target=False).values():
            Path(path).unlink(missing_ok=True)

    async def _has_left(self, vm: str) -> bool:
        """Whether libvirt has moved the VM to the target. Only then is it complete there."""
        domain = find_settled(await self._context.host.domains.observe(), vm)
        return domain is not None and domain.power is PowerState.STOPPED and domain.reason == "migrated"

    def _require_wanted(self, row: Migration) -> None:
        if row.cancelled:
            raise _CANCELLED
        if self._context.host_shutdown.has_begun():
            raise host_shuts_down(self._context)

    async def _why_it_ended(self, vm: str, problem: Problem) -> Problem:
        """Return the cause of a failed copy: ``problem``, unless a cancellation or a host shutdown has aborted it."""
        if await self._is_cancelled(vm):
            return _CANCELLED
        return host_shuts_down(self._context) if self._context.host_shutdown.has_begun() else problem

    async def _is_cancelled(self, vm: str) -> bool:
        sql = "SELECT 1 FROM vm_migration WHERE vm = ? AND cancelled = 1"
        return await self._context.read(lambda reader: reader.one(sql, (vm,))) is not None

    async def _copy(self, row: Migration) -> None:
        vm_id, migrations = row.vm, self._context.host.migrations
        self._require_wanted(row)
        if (vm_id, row.generation) in self._begun:  # the new disks are no longer empty
            raise _INTERRUPTED
        self._begun.add((vm_id, row.generation))

        def load(reader: Reader) -> tuple[tuple[NewDisk, ...], str, Tuning | None]:
            tuning = tunings_on(reader, row.target).get(vm_id)
            return new_disks(reader, row, row.generation), api_address_of(reader, row.target), tuning

        disks, address, tuning = await self._context.read(load)
        spec = MigrationSpec(
            vm=vm_id,
            generation=row.generation,
            # Replicated disks are on the target already.
            disks={
                self._context.host_path(disk.old_path): path_on_host(disk.path, row.root)
                for disk in disks
                if not disk.is_replicated
            },
            bandwidth_mib_s=row.bandwidth_mib_s,
            detect_zeroes=row.detect_zeroes,
            root=str(self._context.settings.root),
            target_root=row.root,
            tuning=tuning,
        )
        await migrations.prepare_source(vm_id)
        sockets = migrations.sockets(vm_id, is_target=False)
        channel = await ChannelProcess.start(
            self._context,
            peer=row.target,
            sockets=sockets,
            host=parse_host_port(address)[0],
            port=row.port,
        )
        watcher = asyncio.create_task(self._watch_progress(vm_id))
        log = SerialLogSender(sockets[LOG_SOCKET], self._context.serial_log_path(vm_id))
        try:
            await self._send_snapshots(row, sockets[SNAPSHOTS_SOCKET])
            await _until_first_ends(self._send_until_left(spec), self._raise_when_target_is_lost(row))
            if reason := await log.finish():
                self._context.log.warning("serial.incomplete", vm=vm_id, detail=reason)
        finally:
            watcher.cancel()
            await log.cancel()
            self._context.progress.pop(vm_id, None)
            await channel.stop()

    async def _send_until_left(self, spec: MigrationSpec) -> None:
        """Send the VM, and return as soon as it has left. libvirt then still closes its connection to the target, which
        takes half a minute if the link has just failed.

        The paused VM does not wait for that.
        """
        await _until_first_ends(
            self._context.host.migrations.send(spec), self._wait_until_left(spec.vm, is_replicated=not spec.disks)
        )

    async def _send_snapshots(self, row: Migration, socket: str) -> None:
        vm = row.vm

        def load(reader: Reader) -> SnapshotFiles | None:
            if not (rows := snapshots_of(reader, vm)):
                return None
            paths = (self._context.host_path(snapshot.memory_path) for snapshot in rows if snapshot.memory_path)
            return snapshot_files(reader, desired_vm(reader, self._context, vm), paths, row.bandwidth_mib_s)

        def show(percent: int) -> None:
            self._context.progress[vm] = percent

        if files := await self._context.read(load):
            sending = send_snapshots(socket, self._context.host.snapshots, files, show)
            await _until_first_ends(sending, self._raise_when_cancelled(vm), self._raise_when_target_is_lost(row))

    async def _has_lost_target(self, row: Migration) -> bool:
        """Whether the target was removed. Below feature level 3, the log does not end the migration then."""
        return await self._context.read(lambda reader: membership_of(reader, row.target)) == "gone"

    async def _raise_when_target_is_lost(self, row: Migration) -> None:
        while not await self._has_lost_target(row):  # noqa: ASYNC110
            await asyncio.sleep(_CHECK_INTERVAL_S)
        raise _TARGET_REMOVED

    async def _raise_when_cancelled(self, vm: str) -> None:
        while not await self._is_cancelled(vm):  # noqa: ASYNC110
            await asyncio.sleep(_CHECK_INTERVAL_S)
        raise _CANCELLED

    async def _wait_until_left(self, vm: str, *, is_replicated: bool) -> None:
        while True:
            await asyncio.sleep(_PROGRESS_INTERVAL_S)
            with contextlib.suppress(HostError):
                if await self._context.host.migrations.progress(vm) is None and await self._has_left(vm):
                    return
            # Without the connection the target could not use its copy. If that were noticed only at the end, the VM
            # would have to boot again.
            if is_replicated and not await is_in_sync(self._context, vm):
                raise HostError("replica-not-ready", phrase("the copies of its disks have lost their connection"))

    async def _watch_progress(self, vm: str) -> None:
        while True:
            with contextlib.suppress(HostError):
                percent = await self._context.host.migrations.progress(vm)
                if percent is not None:
                    self._context.progress[vm] = percent
            await asyncio.sleep(_PROGRESS_INTERVAL_S)


async def _until_first_ends(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run coroutines until the first one ends, and cancel the others. Raises the error of the first one, if any."""
    tasks = [asyncio.create_task(coroutine) for coroutine in coroutines]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        done.pop().result()
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
