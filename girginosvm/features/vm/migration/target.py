"""The part of a migration on the node that gets the VM: it waits for what the VM needs, and listens for the source."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem, Unavailable
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.kvm import kvm_status
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.closed_interfaces import wait_for_opening
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.service import get_image, has_arrived
from girginosvm.features.vm.migration.channel_process import Channels
from girginosvm.features.vm.migration.disks import NewDisk, new_disks, new_memory_paths
from girginosvm.features.vm.migration.former_files.rows import moving_files
from girginosvm.features.vm.migration.offline_transfer import receive_detached_disks, receive_stopped_vm
from girginosvm.features.vm.migration.outcome import (
    CANCELLED,
    end_migration,
    host_shuts_down,
    is_over,
    propose_until_known,
)
from girginosvm.features.vm.migration.records import Migration
from girginosvm.features.vm.migration.reports import ReportTargetReady, unresponsive_name
from girginosvm.features.vm.migration.serial_log_transfer import SerialLogReceiver
from girginosvm.features.vm.migration.snapshot_transfer import (
    SnapshotReceiver,
    Store,
    former_snapshot_files,
    snapshot_disks,
    snapshot_files,
    without_raw_disks,
)
from girginosvm.features.vm.migration.waits import (
    CHECK_INTERVAL_S,
    SILENCE_LIMIT_MIN,
    StepReporter,
    Stopwatch,
    until_first_ends,
)
from girginosvm.features.vm.vm.desired_state import DesiredDisk, DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.disk_access import disk_access
from girginosvm.features.vm.vm.on_host.host_state import current_taps
from girginosvm.features.vm.vm.on_host.load_desired import desired_generation, desired_vm, moving_vms
from girginosvm.features.vm.vm.on_host.shared_state import warm_standbys
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.hypervisor.migration.channel import DETACHED_SOCKET, LOG_SOCKET, SNAPSHOTS_SOCKET
from girginosvm.state.reader import Reader

# So many VMs arrive on a node at a time, and the others wait. Each needs a process and one of the 64 ports.
MAX_ARRIVALS: Final = 16
_IMAGE_LIMIT_MIN: Final = 60  # the node continues the download, so a second attempt has less to wait for
_NETWORK_LIMIT_MIN: Final = 2
_PEER_LIMIT_MIN: Final = 1  # for a node that has the image and does not answer, as while its agent restarts
# The filters of a VM are written while it is first checked, so the checks follow each other quickly at first.
_FIRST_PAUSE_S: Final = 0.01
_PAUSE_GROWTH: Final = 1.3


class Arrival:
    """The migration of one VM to this node. ``places`` is shared by all of them, and has ``MAX_ARRIVALS``."""

    def __init__(
        self,
        context: NodeContext,
        step_executor: StepExecutor,
        channels: Channels,
        places: asyncio.Semaphore,
        row: Migration,
    ) -> None:
        self._context, self._step_executor, self._places = context, step_executor, places
        self._channels = channels
        self.row = row
        self._waits_for: Message | None = None
        self._prepared: DesiredVm | None = None

    async def run(self) -> None:
        """Receive the VM. The caller cancels this when the migration has ended; no file is created after that."""
        await until_first_ends(self._receive(), self._watch_source())

    async def resume(self) -> None:
        """Resume the VM at once if the log has just given it to this node.

        The VM's reconciler does the same, but it observes more of the host and defines the domain first. It remains
        responsible: after a restart, after an error here, and for a guest that is no longer there.
        """
        host, vm = self._context.host, self._prepared
        if vm is None or self.row.is_offline:
            return
        if not await self._context.read(self._has_arrived):
            return
        if any(disk.is_replicated or disk.is_shared for disk in vm.disks):
            fences.hurry(self._context)
        with contextlib.suppress(Problem):
            access = disk_access(self._context, vm.id, vm.disks)
            if not vm.is_paused and await access.may_write():
                await access.confirm_resume()
                await wait_for_opening(self._context, vm.id)
                await host.domains.start(vm.id, generation=self.row.generation, may_boot=False)
                self._context.log.info("migration.resumed", vm=vm.name)
        self._context.hurry("vm", vm.id)  # its report ends the operation

    def _has_arrived(self, reader: Reader) -> bool:
        """Return whether the migration is complete. A takeover also gives this node the next generation, but leaves the
        paused guest to be ended: its memory is older than the disks."""
        vm, node = self.row.vm, self._context.node
        return desired_generation(reader, vm, node) == self.row.generation + 1 and vm not in moving_vms(reader, node)[0]

    async def _receive(self) -> None:
        try:
            if self.row.state == "preparing":  # otherwise an earlier process has listened, and the source notices that
                if (kvm := await kvm_status(self._context)).is_lost:  # placement knows that from feature level 4 on
                    raise kvm.error(self._context.node_name)
                vm = await self._wait_for_image_and_network()  # without a place, which another VM can use meanwhile
                if is_queued := self._places.locked():
                    self._waits_for = message("step.migration-queued", node=self._context.node_name)
                async with self._places, contextlib.AsyncExitStack() as listeners:
                    await self._prepare(await self._wait_for_image_and_network() if is_queued else vm, listeners)
                    await _until_cancelled()
        except Problem as problem:
            await end_migration(self._context, self.row, problem)
        await _until_cancelled()

    async def _watch_source(self) -> None:
        """Show what the migration waits for, and end it if its source does not answer."""
        context, row = self._context, self.row
        steps, silence = StepReporter(context, row), Stopwatch(context)

        def load(reader: Reader) -> tuple[str, bool]:
            is_cancelled = reader.value("SELECT cancelled FROM vm_migration WHERE vm = ?", (row.vm,))
            return unresponsive_name(reader, row.source), bool(is_cancelled)

        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            source, is_cancelled = await context.read(load)
            await steps.show(message("step.node-away", node=source) if source else self._waits_for)
            if (silence.minutes(source) >= SILENCE_LIMIT_MIN or is_cancelled) and source:
                lost = Unavailable("node-unreachable", phrase("node {node} became unreachable", node=source))
                await end_migration(context, row, CANCELLED if is_cancelled else lost)
                await asyncio.sleep(60 * SILENCE_LIMIT_MIN)  # below feature level 3, the log may have ignored it

    async def _wait_for_image_and_network(self) -> DesiredVm:
        """Return the VM with its new disks when this node has all that it needs, or raise HostError."""
        context, waiting, pause_s = self._context, Stopwatch(self._context), _FIRST_PAUSE_S
        waiting_for_peer = Stopwatch(context)
        while True:
            if context.host_shutdown.has_begun():
                raise host_shuts_down(context)
            is_patient = waiting_for_peer.minutes() < _PEER_LIMIT_MIN
            vm = await context.read(partial(self._load_vm, is_patient=is_patient))
            image = next((disk.waiting_for for disk in vm.disks if disk.waiting_for), vm.iso_waiting_for)
            image = image or await context.read(self._missing_former_image)
            self._waits_for = image or await self._missing_network(vm)
            if self._waits_for is None:
                return vm
            limit_min = _IMAGE_LIMIT_MIN if image else _NETWORK_LIMIT_MIN
            if waiting.minutes(limit_min) >= limit_min:
                detail = phrase(
                    "node {node} was not ready within {minutes} minutes: {reason}",
                    node=context.node_name,
                    minutes=limit_min,
                    reason=await context.read(self._network_problem) or self._waits_for,
                )
                raise HostError("live-migration-failed", detail)
            await asyncio.sleep(pause_s)
            pause_s = min(_PAUSE_GROWTH * pause_s, CHECK_INTERVAL_S)

    def _load_new_disks(self, reader: Reader) -> tuple[NewDisk, ...]:
        if is_over(reader, self.row):
            raise CANCELLED
        return new_disks(reader, self.row, self.row.generation)

    def _load_vm(self, reader: Reader, *, is_patient: bool) -> DesiredVm:
        """Return the VM with the disks that it gets here. Raises HostError if this node has failed to fetch an image.

        A full copy of an image arrives as a whole, so such a disk does not need the image here. Nor does a shared one.
        With ``is_patient``, a node that has not answered is not a failure yet: this node asks it again.
        """
        context, row = self._context, self.row
        arriving = self._load_new_disks(reader)
        vm, disks = desired_vm(reader, context, row.vm), []
        images = list(get_options(reader, row.vm).isos)
        for stored, disk, new in zip(disks_of(reader, row.vm), vm.disks, arriving, strict=True):
            is_whole = disk.full_copy or new.is_shared or not new.stays_linked
            images.append("" if is_whole else stored.image)
            disks.append(
                msgspec.structs.replace(
                    disk,
                    path=context.host_path(new.path),
                    format=new.format,
                    pool=context.host_path(new.pool_path),
                    base="" if is_whole else disk.base,
                    full_copy=False,
                    waiting_for=None if is_whole else disk.waiting_for,
                )
            )
        sql = "SELECT problem FROM image_copy WHERE image = ? AND node = ? AND state <> 'ready'"
        sql += " AND problem_code <> 'node-unreachable'" if is_patient else ""
        for image in filter(None, images):
            if reason := reader.value(sql, (image, context.node)):
                detail = phrase("node {node} cannot get the image: {reason}", node=context.node_name, reason=reason)
                raise HostError("image-fetch", detail)
        return msgspec.structs.replace(vm, disks=tuple(disks))

    def _missing_former_image(self, reader: Reader) -> Message | None:
        """Return the image that a former disk waits for, or None. Raises HostError if this node cannot fetch it."""
        for file in moving_files(reader, self.row.vm):
            if file.image and not has_arrived(reader, file.image, self._context.node):
                return message("step.image-mirror", image=get_image(reader, file.image).name)
        return None

    async def _missing_network(self, vm: DesiredVm) -> Message | None:
        """Return the bridge or filter that the VM would lack if it continued here, or None."""
        host = self._context.host
        try:
            bridges = await host.bridges.up_names()
            taps = current_taps((vm,), await host.filter.observe())
        except HostError as error:
            return message("step.again", why=error.detail)
        for nic in vm.nics:
            if nic.bridge not in bridges:
                return message("step.bridge", bridge=nic.bridge)
            if nic.tap not in taps:
                return message("step.guard", tap=nic.tap)
        return None

    def _network_problem(self, reader: Reader) -> str | None:
        problem: str | None = reader.value(
            "SELECT problem FROM network_problem p JOIN vm_nic USING (network) WHERE vm = ? AND p.node = ? "
            "ORDER BY n LIMIT 1",
            (self.row.vm, self._context.node),
        )
        return problem

    async def _prepare(self, vm: DesiredVm, listeners: contextlib.AsyncExitStack) -> None:
        """Create disks and seed, listen, and let the source begin."""
        context, row = self._context, self.row
        async with warm_standbys(context).lock(vm.id):  # a warm standby that is starting has to end, too
            await context.host.migrations.prepare_target(self._step_executor.domain_spec(vm))
        await disk_access(context, vm.id, vm.disks).wait_until_ready()
        for disk in await context.read(self._load_new_disks):
            if disk.is_created:
                await self._step_executor.run(vm, plans.EnsureVolume(vm.disk(disk.number)))
            elif disk.is_shared:
                await self._require_volume(vm, vm.disk(disk.number))
        if not row.is_offline:
            await context.host.shared_pools.open_disks([disk.path for disk in vm.disks])
        await self._step_executor.run(vm, plans.EnsureSeed())
        port = await self._listen(vm, await self._create_former_files(vm), listeners)
        self._prepared, root = vm, str(context.settings.root)
        await propose_until_known(
            context, ReportTargetReady(vm=vm.id, node=context.node, generation=row.generation, port=port, root=root)
        )

    async def _require_volume(self, vm: DesiredVm, disk: DesiredDisk) -> None:
        """Raise HostError unless this node sees a shared disk now. A VM that is off would arrive without it."""
        if not await self._context.host.volumes.observe(disk.pool, (disk.path,)):
            await self._step_executor.run(vm, plans.VolumeMissing(disk.path))

    async def _create_former_files(self, vm: DesiredVm) -> SnapshotFiles:
        """Create the former disks that move with the VM. Raises HostError if a pool of the files is not mounted."""
        files = await self._context.read(lambda reader: former_snapshot_files(reader, self._context, self.row))
        for file in files.disks:
            pool = str(Path(file.path).parent)
            disk = DesiredDisk(file.path, file.format, file.size_bytes, pool, file.base, file.base_format)
            await self._step_executor.run(vm, plans.EnsureVolume(disk))
        for path in files.memory_paths:
            await self._context.host.volumes.observe(str(Path(path).parent))
        return files

    async def _listen(self, vm: DesiredVm, former: SnapshotFiles, listeners: contextlib.AsyncExitStack) -> int:
        """Listen for serial log, snapshots, disks and libvirt until ``listeners`` is closed. Returns the port."""
        context, row = self._context, self.row

        def load(reader: Reader) -> SnapshotFiles:
            paths = new_memory_paths(reader, row, row.generation).values()
            return snapshot_files(reader, row, vm, map(context.host_path, paths))

        sockets = context.host.migrations.sockets(vm.id, is_target=True)
        log = SerialLogReceiver(sockets[LOG_SOCKET], context.serial_log_path(vm.id))
        listeners.callback(log.close)
        await log.start()
        files: SnapshotFiles = await context.read(load)
        stores: list[Store] = [partial(context.host.snapshots.receive, former)] if former.ids else []
        if row.is_offline:
            stores.append(partial(receive_stopped_vm, context, self._step_executor.domain_spec(vm), files))
        elif files.ids:
            stores.append(partial(context.host.snapshots.receive, without_raw_disks(files)))
        if stores:
            snapshots = SnapshotReceiver(sockets[SNAPSHOTS_SOCKET], *stores)
            listeners.push_async_callback(snapshots.close)
            await snapshots.start()
        if not row.is_offline and files.disks:
            detached = SnapshotReceiver(sockets[DETACHED_SOCKET], partial(receive_detached_disks, context, files))
            listeners.push_async_callback(detached.close)
            await detached.start()
        return await listeners.enter_async_context(
            self._channels.open(row, sockets=sockets, host=context.settings.bind, snapshot_disks=snapshot_disks(files))
        )


async def _until_cancelled() -> None:
    await asyncio.Event().wait()
