"""Carries out this node's part of migrations: as the target, as the source, and afterwards.

Every step looks at the log and at the host first, so it can be repeated after a crash. A migration that was interrupted
is not continued: it ends, and the VM stays where it is.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.host_port import parse_host_port
from girginosvm.core.host_types import DiskCopySpec, DiskSpec, MigrationSpec, PowerState
from girginosvm.core.pool_paths import path_on_host
from girginosvm.core.tuning_types import Tuning
from girginosvm.features.context import NodeContext
from girginosvm.features.membership.service import api_address_of
from girginosvm.features.migration.channel_process import ChannelProcess
from girginosvm.features.migration.disks import LeftoverDisk, LeftoverKind, NewDisk, new_disks
from girginosvm.features.migration.reports import (
    CompleteMigration,
    EndMigration,
    ReportLeftover,
    ReportTargetReady,
)
from girginosvm.features.migration.serial_log_transfer import SerialLogReceiver, SerialLogSender
from girginosvm.features.node import service as nodes
from girginosvm.features.pinning.service import tunings_on
from girginosvm.features.replica.readiness import is_in_sync, wait_until_ready
from girginosvm.features.vm import plan as plans
from girginosvm.features.vm import serial_log
from girginosvm.features.vm.desired_state import DesiredVm
from girginosvm.features.vm.load_desired import arriving_vms, desired_generation, desired_vms
from girginosvm.features.vm.step_runner import StepRunner
from girginosvm.features.work_queue import WorkQueue
from girginosvm.hypervisor.migration.channel import LOG_SOCKET
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_PROGRESS_INTERVAL_S: Final = 1.0
_CHECK_INTERVAL_S: Final = 0.5
# How often the connection of replicated disks is checked at the end of a migration, while the VM is paused.
_MAX_SYNC_CHECKS: Final = 60
_MIGRATIONS: Final = (
    "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.{} = ? ORDER BY m.vm"
)
_CANCELLED: Final = HostError("migration-cancelled", "the migration was cancelled")
_INTERRUPTED: Final = HostError("live-migration-failed", "girginosvm or libvirt was restarted on the source")


class _State(msgspec.Struct, frozen=True):
    """Migrations from and to this node, and what it has to delete. ``disks``: the new ones of each VM that arrives."""

    outgoing: tuple[Row, ...]
    incoming: tuple[Row, ...]
    leftovers: tuple[Row, ...]
    arriving: dict[str, DesiredVm]
    disks: dict[str, tuple[NewDisk, ...]]
    away: frozenset[str]


class MigrationReconciler:
    """Each migration is one task, so they do not delay each other."""

    name = "migration"
    watched_tables = ("vm_migration", "vm_leftover", "vm_found", "image_copy", "node_away")
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._step_runner = StepRunner(context)
        self._listening: dict[str, ChannelProcess] = {}  # for VMs that arrive, by their id
        self._log_receivers: dict[str, SerialLogReceiver] = {}  # likewise
        self._prepared: dict[str, DesiredVm] = {}  # likewise
        # Migrations from this node that may have begun to copy, by VM and generation.
        self._begun: set[tuple[str, int]] = set()
        self._is_first_round = True

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one, or None to wait for a change."""
        active = queue.active()  # first: the rows of these may be older than the end of their task
        state: _State = await self._context.read(self._load)
        arriving = {row["vm"] for row in state.incoming}
        for ended in self._prepared.keys() - arriving:
            if any(row["vm"] == ended for row in state.leftovers):
                del self._prepared[ended]
            elif f"{ended} resumes" not in active:
                queue.submit(f"{ended} resumes", partial(self._resume, self._prepared.pop(ended)))
        copying = {(row["vm"], row["generation"]) for row in state.outgoing if row["state"] == "copying"}
        self._begun = copying if self._is_first_round else self._begun & copying
        self._is_first_round = False
        for row in state.outgoing:
            if row["vm"] not in active:
                is_away = row["target"] in state.away
                moves = row["target"] != row["source"]
                queue.submit(
                    row["vm"],
                    partial(self._send, row, is_target_away=is_away) if moves else partial(self._replace_disks, row),
                )
            elif row["cancelled"]:
                await self._context.host.migrations.cancel(row["vm"])
        is_waiting = False
        for row in state.incoming:
            subject = f"{row['vm']} arrives"
            if row["state"] == "preparing" and subject not in active:
                vm = self._with_new_disks(state.arriving[row["vm"]], row, state)
                if any(disk.waiting_for for disk in vm.disks) or not await self._has_network(vm):
                    is_waiting = True
                else:
                    queue.submit(subject, partial(self._prepare, row, vm))
        for ended in self._listening.keys() - arriving:
            await self._listening.pop(ended).stop()
        for ended in self._log_receivers.keys() - arriving:
            self._log_receivers.pop(ended).close()
        self._delete_leftovers(state.leftovers, queue, active)
        return _CHECK_INTERVAL_S if is_waiting or any(row["cancelled"] for row in state.outgoing) else None

    def _load(self, reader: Reader) -> _State:
        if reader.level < 2:
            return _State((), (), (), {}, {}, frozenset())
        node = self._context.node
        incoming = tuple(reader.all(_MIGRATIONS.format("target"), (node,)))
        return _State(
            outgoing=tuple(reader.all(_MIGRATIONS.format("source"), (node,))),
            incoming=incoming,
            leftovers=tuple(
                reader.all(
                    "SELECT l.*, vm.id IS NULL AS is_gone FROM vm_leftover l LEFT JOIN vm ON vm.id = l.vm "
                    "LEFT JOIN vm_found f ON f.vm = l.vm WHERE l.node = ? "
                    "AND (moved IN (?, ?) OR vm.id IS NULL OR f.generation > l.generation) ORDER BY l.vm",
                    (node, LeftoverKind.NOT_ARRIVED, LeftoverKind.TAKEN_OVER),
                )
            ),
            arriving={vm.id: vm for vm in arriving_vms(reader, self._context)},
            disks={row["vm"]: new_disks(reader, row, row["generation"]) for row in incoming},
            away=nodes.unreachable_nodes(reader),
        )

    # As the target:

    def _with_new_disks(self, vm: DesiredVm, row: Row, state: _State) -> DesiredVm:
        """The VM with its disks on this node. A full copy of an image arrives as a whole."""
        disks = []
        for disk, new in zip(vm.disks, state.disks[vm.id], strict=True):
            is_whole = disk.full_copy or new.format == "raw"
            disks.append(
                msgspec.structs.replace(
                    disk,
                    path=self._context.host_path(new.path),
                    format=new.format,
                    pool=self._context.host_path(new.pool),
                    base="" if is_whole else disk.base,
                    full_copy=False,
                    waiting_for=None if is_whole else disk.waiting_for,
                )
            )
        return msgspec.structs.replace(vm, disks=tuple(disks))

    async def _has_network(self, vm: DesiredVm) -> bool:
        """Whether its bridges and filters exist, so that it has its network as soon as it continues here."""
        host = self._context.host
        bridges = {bridge.name for bridge in await host.bridges.observe() if bridge.up}
        taps = plans.current_taps((vm,), await host.filter.observe())
        return all(nic.bridge in bridges and nic.tap in taps for nic in vm.nics)

    async def _prepare(self, row: Row, vm: DesiredVm) -> None:
        migrations = self._context.host.migrations
        try:
            await migrations.prepare_target(self._step_runner.domain_spec(vm))
            if any(disk.is_replicated for disk in vm.disks):
                await wait_until_ready(self._context, vm.id)
            else:
                for disk in vm.disks:
                    await self._step_runner.run(vm, plans.EnsureVolume(disk))
            await self._step_runner.run(vm, plans.EnsureSeed())
            if vm.id not in self._listening or not self._listening[vm.id].is_running:
                sockets = migrations.sockets(vm.id, is_target=True)
                if vm.id not in self._log_receivers:
                    receiver = SerialLogReceiver(sockets[LOG_SOCKET], self._context.serial_log_path(vm.id))
                    await receiver.start()
                    self._log_receivers[vm.id] = receiver
                self._listening[vm.id] = await ChannelProcess.start(
                    self._context, peer=row["source"], sockets=sockets, host=self._context.settings.bind
                )
        except HostError as problem:
            await self._end(row, problem)
            return
        self._prepared[vm.id] = vm
        port, root = self._listening[vm.id].port, str(self._context.settings.root)
        await self._context.propose(
            ReportTargetReady(vm=vm.id, node=self._context.node, generation=row["generation"], port=port, root=root)
        )

    async def _resume(self, vm: DesiredVm) -> None:
        """Resume a VM at once if the log has just given it to this node. ``vm`` has the generation before that.

        The VM's reconciler does the same, but it observes the whole host and defines the domain first. It remains
        responsible: after a restart, after an error here, and for a guest that is no longer there.
        """
        host, node = self._context.host, self._context.node
        if await self._context.read(lambda reader: desired_generation(reader, vm.id, node)) != vm.generation + 1:
            return
        with contextlib.suppress(Problem):
            may_write = not any(disk.is_replicated for disk in vm.disks) or any(
                replica.vm == vm.id and replica.primary for replica in await host.replicas.observe()
            )
            domains = await host.domains.observe()
            if may_write and any(domain.id == vm.id and domain.power is PowerState.PAUSED for domain in domains):
                await host.domains.start(vm.id, generation=vm.generation)
                self._context.log.info("migration.resumed", vm=vm.name)

    # As the source:

    async def _send(self, row: Row, *, is_target_away: bool) -> None:
        """Move the VM, and let the log decide where it runs. If the migration fails, it stays here."""
        vm = row["vm"]
        if row["state"] == "preparing":
            if row["cancelled"]:
                await self._end(row, _CANCELLED)
            elif is_target_away:
                await self._end(row, Unavailable("node-unreachable", "the target became unreachable"))
            return
        if not await self._has_left(vm):
            try:
                await self._copy(row)
            except Problem as problem:
                if not await self._has_left(vm):
                    await self._context.host.migrations.cancel(vm)  # what a killed process has left
                    self._remove_sockets(vm)
                    reason = HostError("live-migration-failed", problem.detail)
                    await self._end(row, _CANCELLED if await self._is_cancelled(vm) else reason)
                    return
        self._remove_sockets(vm)
        if not await self._target_has_everything(row):
            detail = "the connection of its replicated disks was lost at the end; the VM starts again on its node"
            await self._end(row, HostError("replica-not-ready", detail))
            return
        await self._propose_until_known(CompleteMigration(vm=vm, node=self._context.node, generation=row["generation"]))

    async def _target_has_everything(self, row: Row) -> bool:
        """Whether the replicated disks on the target have the last writes of the VM, which is paused now. A short
        interruption of the connection is waited for."""
        disks = await self._context.read(lambda reader: new_disks(reader, row, row["generation"]))
        if not any(disk.is_replicated for disk in disks):
            return True
        for _ in range(_MAX_SYNC_CHECKS):
            if await is_in_sync(self._context, row["vm"]):
                return True
            await asyncio.sleep(_CHECK_INTERVAL_S)
        return False

    # On one node:

    async def _replace_disks(self, row: Row) -> None:
        """Copy the VM's disks to other volumes of this node, and let the log decide which ones it has."""
        vm_id = row["vm"]
        disks: tuple[NewDisk, ...]
        disks = await self._context.read(lambda reader: new_disks(reader, row, row["generation"]))
        if not await self._uses(vm_id, disks):
            try:
                await self._copy_disks(row, disks)
            except Problem as problem:
                if not await self._uses(vm_id, disks):
                    await self._context.host.migrations.cancel(vm_id)  # a copy that a killed process has left
                    await self._end(row, _CANCELLED if await self._is_cancelled(vm_id) else problem)
                    return
        await self._propose_until_known(
            CompleteMigration(vm=vm_id, node=self._context.node, generation=row["generation"])
        )

    async def _uses(self, vm: str, disks: tuple[NewDisk, ...]) -> bool:
        """Whether QEMU uses the new disks. The VM is paused then, and its old disks are equal."""
        new = {self._context.host_path(disk.path) for disk in disks}
        domains = await self._context.host.domains.observe()
        return any(
            domain.id == vm and domain.power is PowerState.PAUSED and new <= {disk.path for disk in domain.disks}
            for domain in domains
        )

    async def _copy_disks(self, row: Row, disks: tuple[NewDisk, ...]) -> None:
        vm_id = row["vm"]
        if row["cancelled"]:
            raise _CANCELLED
        vm: DesiredVm = await self._context.read(
            lambda reader: next(vm for vm in desired_vms(reader, self._context) if vm.id == vm_id)
        )
        domain = next((domain for domain in await self._context.host.domains.observe() if domain.id == vm_id), None)
        # A process that was killed may have left it paused.
        if vm.power == "on" and (domain is None or domain.power not in (PowerState.RUNNING, PowerState.PAUSED)):
            raise HostError("domain-off", f"VM {vm.name} stopped while its disks were copied")
        if any(disk.is_replicated for disk in disks):
            await wait_until_ready(self._context, vm_id)
        else:
            for old, disk in zip(vm.disks, disks, strict=True):
                path = self._context.host_path(disk.path)
                pool = self._context.host_path(disk.pool)
                volume = msgspec.structs.replace(
                    old, path=path, format=disk.format, pool=pool, base="", full_copy=False
                )
                await self._step_runner.run(vm, plans.EnsureVolume(volume))
        spec = DiskCopySpec(
            vm=vm_id,
            generation=row["generation"],
            disks={
                self._context.host_path(disk.old_path): DiskSpec(self._context.host_path(disk.path), disk.format, "")
                for disk in disks
            },
            bandwidth_mib_s=row["bandwidth_mib_s"],
            detect_zeroes=bool(row["detect_zeroes"]),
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
        domains = await self._context.host.domains.observe()
        return any(
            domain.id == vm and domain.power is PowerState.STOPPED and domain.reason == "migrated" for domain in domains
        )

    async def _is_cancelled(self, vm: str) -> bool:
        sql = "SELECT 1 FROM vm_migration WHERE vm = ? AND cancelled = 1"
        return await self._context.read(lambda reader: reader.one(sql, (vm,))) is not None

    async def _copy(self, row: Row) -> None:
        vm_id, migrations = row["vm"], self._context.host.migrations
        if row["cancelled"]:
            raise _CANCELLED
        if (vm_id, row["generation"]) in self._begun:  # the new disks are no longer empty
            raise _INTERRUPTED
        self._begun.add((vm_id, row["generation"]))

        def load(reader: Reader) -> tuple[tuple[NewDisk, ...], str, Tuning | None]:
            tuning = tunings_on(reader, row["target"]).get(vm_id)
            return new_disks(reader, row, row["generation"]), api_address_of(reader, row["target"]), tuning

        disks, address, tuning = await self._context.read(load)
        spec = MigrationSpec(
            vm=vm_id,
            generation=row["generation"],
            # Replicated disks are on the target already.
            disks={
                self._context.host_path(disk.old_path): path_on_host(disk.path, row["root"])
                for disk in disks
                if not disk.is_replicated
            },
            bandwidth_mib_s=row["bandwidth_mib_s"],
            detect_zeroes=bool(row["detect_zeroes"]),
            root=str(self._context.settings.root),
            target_root=row["root"],
            tuning=tuning,
        )
        await migrations.prepare_source(vm_id)
        sockets = migrations.sockets(vm_id, is_target=False)
        channel = await ChannelProcess.start(
            self._context,
            peer=row["target"],
            sockets=sockets,
            host=parse_host_port(address)[0],
            port=row["port"],
        )
        watcher = asyncio.create_task(self._watch_progress(vm_id))
        log = SerialLogSender(sockets[LOG_SOCKET], self._context.serial_log_path(vm_id))
        try:
            await self._send_until_left(spec)
            if reason := await log.finish():
                self._context.log.warning("serial.incomplete", vm=vm_id, detail=reason)
        finally:
            watcher.cancel()
            await log.cancel()
            self._context.progress.pop(vm_id, None)
            await channel.stop()

    async def _send_until_left(self, spec: MigrationSpec) -> None:
        """Return when the VM has left. libvirt then still closes its connection to the target, which takes half a
        minute if the link has just failed. The paused VM does not wait for that."""
        tasks = (
            asyncio.create_task(self._context.host.migrations.send(spec)),
            asyncio.create_task(self._wait_until_left(spec.vm, is_replicated=not spec.disks)),
        )
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            done.pop().result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _wait_until_left(self, vm: str, *, is_replicated: bool) -> None:
        while True:
            await asyncio.sleep(_PROGRESS_INTERVAL_S)
            with contextlib.suppress(HostError):
                if await self._context.host.migrations.progress(vm) is None and await self._has_left(vm):
                    return
            # The target could not use its copy. If that were noticed only at the end, the VM would have to boot again.
            if is_replicated and not await is_in_sync(self._context, vm):
                raise HostError("replica-not-ready", "the copies of its disks have lost their connection")

    async def _watch_progress(self, vm: str) -> None:
        while True:
            with contextlib.suppress(HostError):
                percent = await self._context.host.migrations.progress(vm)
                if percent is not None:
                    self._context.progress[vm] = percent
            await asyncio.sleep(_PROGRESS_INTERVAL_S)

    async def _propose_until_known(self, command: CompleteMigration | EndMigration) -> None:
        """Repeat without a pause of the queue: until the log has the entry, the VM is paused or takes no requests."""
        while True:
            try:
                await self._context.propose(command)
                return
            except (NoQuorum, OutcomeUnknown, Unavailable):
                await asyncio.sleep(_CHECK_INTERVAL_S)

    async def _end(self, row: Row, problem: Problem) -> None:
        self._context.log.warning("migration.ended", vm=row["vm"], code=problem.code, detail=problem.detail)
        await self._propose_until_known(
            EndMigration(
                vm=row["vm"],
                node=self._context.node,
                generation=row["generation"],
                problem_code=problem.code[:64],
                problem=problem.detail[:1000],
            )
        )

    # Afterwards:

    def _delete_leftovers(self, rows: tuple[Row, ...], queue: WorkQueue, active: frozenset[str]) -> None:
        """Start to delete each one, but not while this node may still create the disks of that VM."""
        for row in rows:
            subject, preparation = f"{row['vm']} leftover", f"{row['vm']} arrives"
            if queue.is_backing_off(preparation):
                queue.cancel(preparation)
            elif active.isdisjoint((subject, preparation)):
                queue.submit(subject, partial(self._delete_leftover, row))

    async def _delete_leftover(self, row: Row) -> None:
        """Delete the VM's domain and files on the node that it has left, or that it has not reached."""
        vm, host, kind = row["vm"], self._context.host, LeftoverKind(row["moved"])
        if kind is LeftoverKind.TAKEN_OVER:
            await host.domains.power_off(vm, generation=row["generation"])
        if kind is not LeftoverKind.DISKS_REPLACED:
            await host.migrations.discard(vm, generation=row["generation"])
            await host.seeds.remove(str(self._context.seed_path(vm)))
            self._context.load_history_path(vm).unlink(missing_ok=True)
            serial_log.remove(self._context.serial_log_path(vm))
        is_kept = kind is LeftoverKind.MOVED and bool(row["is_gone"])
        disks = msgspec.json.decode(row["disks"], type=tuple[LeftoverDisk, ...])
        for disk in () if is_kept else disks:
            await host.volumes.remove(self._context.host_path(disk.path))
        await self._context.propose(
            ReportLeftover(vm=vm, node=self._context.node, generation=row["generation"], kept=is_kept)
        )
