"""Carries out this node's part of migrations: as the target, as the source, and afterwards.

Every step looks at the log and at the host first, so it can be repeated after a crash. A migration that was interrupted
is not continued: it ends, and the VM stays where it is.
"""

from __future__ import annotations

import contextlib
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.features.context import NodeContext
from girginosvm.features.migration.channel_process import ChannelProcess
from girginosvm.features.migration.disks import LeftoverDisk, NewDisk, new_disks, new_memory_paths
from girginosvm.features.migration.outcome import end_migration, host_shuts_down
from girginosvm.features.migration.records import Leftover, Migration
from girginosvm.features.migration.reports import (
    ReportLeftover,
    ReportTargetReady,
)
from girginosvm.features.migration.serial_log_transfer import SerialLogReceiver
from girginosvm.features.migration.snapshot_transfer import SnapshotReceiver, snapshot_files
from girginosvm.features.migration.source import MigrationSource
from girginosvm.features.node import service as nodes
from girginosvm.features.replica.readiness import wait_until_ready
from girginosvm.features.vm.desired_state import DesiredVm
from girginosvm.features.vm.on_host import plan as plans
from girginosvm.features.vm.on_host import serial_log
from girginosvm.features.vm.on_host.host_state import current_taps
from girginosvm.features.vm.on_host.load_desired import arriving_vms, desired_generation
from girginosvm.features.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.records import LeftoverKind
from girginosvm.features.work_queue import WorkQueue
from girginosvm.hypervisor.migration.channel import LOG_SOCKET, SNAPSHOTS_SOCKET
from girginosvm.state.reader import Reader

_CHECK_INTERVAL_S: Final = 0.5
_MIGRATIONS: Final = (
    "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.{} = ? ORDER BY m.vm"
)


class _State(msgspec.Struct, frozen=True):
    """Migrations from and to this node, and what it has to delete. ``disks``: the new ones of each VM that arrives."""

    outgoing: tuple[Migration, ...]
    incoming: tuple[Migration, ...]
    leftovers: tuple[Leftover, ...]
    arriving: dict[str, DesiredVm]
    disks: dict[str, tuple[NewDisk, ...]]
    away: frozenset[str]


class MigrationReconciler:
    """Carries out the migrations from and to this node. Each is one task, so they do not delay each other."""

    name = "migration"
    watched_tables = ("vm_migration", "vm_leftover", "vm_found", "image_copy", "node_away")
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._step_executor = StepExecutor(context)
        self._listening: dict[str, ChannelProcess] = {}  # for VMs that arrive, by their id
        self._log_receivers: dict[str, SerialLogReceiver] = {}  # for VMs that arrive, by their id
        self._prepared: dict[str, DesiredVm] = {}  # VMs that this node is ready to receive, by their id
        self._snapshot_receivers: dict[str, SnapshotReceiver] = {}  # for VMs that arrive, by their id
        self._source = MigrationSource(context, self._step_executor)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one, or None to wait for a change."""
        active = queue.active()  # read first: the rows of these VMs may be older than the end of their task
        state: _State = await self._context.read(self._load)
        arriving = {row.vm for row in state.incoming}
        for ended in self._prepared.keys() - arriving:
            if any(row.vm == ended for row in state.leftovers):
                del self._prepared[ended]
            elif f"{ended} resumes" not in active:
                queue.submit(f"{ended} resumes", partial(self._resume, self._prepared.pop(ended)))
        self._source.note_migrations(state.outgoing)
        shuts_down = self._context.host_shutdown.has_begun()
        for row in state.outgoing:
            if row.vm not in active:
                is_away = row.target in state.away
                moves = row.target != row.source
                send = partial(self._source.send, row, is_target_away=is_away)
                queue.submit(row.vm, send if moves else partial(self._source.replace_disks, row))
            elif row.cancelled or shuts_down:
                cancel = partial(self._source.cancel, row, partial(queue.cancel, row.vm))
                queue.keep_running(f"{row.vm} cancel", cancel)
        is_waiting = False
        for row in state.incoming:
            subject = f"{row.vm} arrives"
            if row.state == "preparing" and subject not in active:
                vm = self._with_new_disks(state.arriving[row.vm], row, state)
                lacks_image = vm.iso_waiting_for or any(disk.waiting_for for disk in vm.disks)
                if shuts_down:
                    queue.submit(subject, partial(end_migration, self._context, row, host_shuts_down(self._context)))
                elif lacks_image or not await self._has_network(vm):
                    is_waiting = True
                else:
                    queue.submit(subject, partial(self._prepare, row, vm))
        for ended in self._listening.keys() - arriving:
            await self._listening.pop(ended).stop()
        for ended in self._log_receivers.keys() - arriving:
            self._log_receivers.pop(ended).close()
        for ended in self._snapshot_receivers.keys() - arriving:
            await self._snapshot_receivers.pop(ended).close()
        self._delete_leftovers(state.leftovers, queue, active)
        is_cancelling = any(row.cancelled or shuts_down for row in state.outgoing)
        return _CHECK_INTERVAL_S if is_waiting or is_cancelling else None

    def _load(self, reader: Reader) -> _State:
        node = self._context.node
        incoming = tuple(reader.load(Migration, _MIGRATIONS.format("target"), (node,)))
        return _State(
            outgoing=tuple(reader.load(Migration, _MIGRATIONS.format("source"), (node,))),
            incoming=incoming,
            leftovers=tuple(
                reader.load(
                    Leftover,
                    "SELECT l.*, vm.id IS NULL AS is_gone FROM vm_leftover l LEFT JOIN vm ON vm.id = l.vm "
                    "LEFT JOIN vm_found f ON f.vm = l.vm WHERE l.node = ? "
                    "AND (moved IN (?, ?) OR vm.id IS NULL OR f.generation > l.generation) ORDER BY l.vm",
                    (node, LeftoverKind.NOT_ARRIVED, LeftoverKind.TAKEN_OVER),
                )
            ),
            arriving={vm.id: vm for vm in arriving_vms(reader, self._context)},
            disks={row.vm: new_disks(reader, row, row.generation) for row in incoming},
            away=nodes.unreachable_nodes(reader),
        )

    # As the target:

    def _with_new_disks(self, vm: DesiredVm, row: Migration, state: _State) -> DesiredVm:
        """Return the VM with the disks that it gets on this node.

        A full copy of an image arrives as a whole, so such a disk does not need the image here.
        """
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
        """Return whether the bridges and filters of a VM exist, so that it has its network once it continues here."""
        host = self._context.host
        bridges = {bridge.name for bridge in await host.bridges.observe() if bridge.up}
        taps = current_taps((vm,), await host.filter.observe())
        return all(nic.bridge in bridges and nic.tap in taps for nic in vm.nics)

    async def _prepare(self, row: Migration, vm: DesiredVm) -> None:
        migrations = self._context.host.migrations
        try:
            await migrations.prepare_target(self._step_executor.domain_spec(vm))
            if any(disk.is_replicated for disk in vm.disks):
                await wait_until_ready(self._context, vm.id)
            else:
                for disk in vm.disks:
                    await self._step_executor.run(vm, plans.EnsureVolume(disk))
            await self._step_executor.run(vm, plans.EnsureSeed())
            if vm.id not in self._listening or not self._listening[vm.id].is_running:
                sockets = migrations.sockets(vm.id, is_target=True)
                if vm.id not in self._log_receivers:
                    receiver = SerialLogReceiver(sockets[LOG_SOCKET], self._context.serial_log_path(vm.id))
                    await receiver.start()
                    self._log_receivers[vm.id] = receiver
                await self._listen_for_snapshots(row, vm, sockets[SNAPSHOTS_SOCKET])
                self._listening[vm.id] = await ChannelProcess.start(
                    self._context, peer=row.source, sockets=sockets, host=self._context.settings.bind
                )
        except HostError as problem:
            await end_migration(self._context, row, problem)
            return
        self._prepared[vm.id] = vm
        port, root = self._listening[vm.id].port, str(self._context.settings.root)
        await self._context.propose(
            ReportTargetReady(vm=vm.id, node=self._context.node, generation=row.generation, port=port, root=root)
        )

    async def _listen_for_snapshots(self, row: Migration, vm: DesiredVm, socket: str) -> None:
        def load(reader: Reader) -> SnapshotFiles:
            paths = new_memory_paths(reader, row, row.generation).values()
            return snapshot_files(reader, vm, map(self._context.host_path, paths))

        files: SnapshotFiles = await self._context.read(load)
        if files.ids and vm.id not in self._snapshot_receivers:
            receiver = SnapshotReceiver(socket, self._context.host.snapshots, files)
            await receiver.start()
            self._snapshot_receivers[vm.id] = receiver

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

    # Afterwards:

    def _delete_leftovers(self, rows: tuple[Leftover, ...], queue: WorkQueue, active: frozenset[str]) -> None:
        """Start to delete the leftovers of each VM, but not while this node may still create the disks of that VM."""
        for row in rows:
            subject, preparation = f"{row.vm} leftover", f"{row.vm} arrives"
            if queue.is_backing_off(preparation):
                queue.cancel(preparation)
            elif active.isdisjoint((subject, preparation)):
                queue.submit(subject, partial(self._delete_leftover, row))

    async def _delete_leftover(self, row: Leftover) -> None:
        """Delete the VM's domain and files on the node that it has left, or that it has not reached."""
        vm, host, kind = row.vm, self._context.host, row.kind
        is_kept = kind is LeftoverKind.MOVED and row.is_gone  # these may be the only disks that are left
        if kind is LeftoverKind.TAKEN_OVER:
            await host.domains.power_off(vm, generation=row.generation)
        if kind is not LeftoverKind.DISKS_REPLACED:
            await host.migrations.discard(vm, generation=row.generation, keep_tpm=is_kept)
            await host.seeds.remove(str(self._context.seed_path(vm)))
            self._context.load_history_path(vm).unlink(missing_ok=True)
            serial_log.remove(self._context.serial_log_path(vm))
        disks = msgspec.json.decode(row.disks, type=tuple[LeftoverDisk, ...])
        for disk in () if is_kept else disks:
            await host.volumes.remove(self._context.host_path(disk.path))
        await self._context.propose(
            ReportLeftover(vm=vm, node=self._context.node, generation=row.generation, kept=is_kept)
        )
