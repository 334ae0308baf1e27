"""Does this node's steps for changes of replicated disks.

It is separate from the replica reconciler, since a volume can take an hour to fill, and a failover must not wait.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, VolumeSpec
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.replication.replica.disks import ReplicatedDisk
from girginosvm.features.replication.replica.service import device_path
from girginosvm.features.replication.replica.step_executor import resource_locks
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.image import service as images
from girginosvm.features.vm.disk_change.plan import is_due
from girginosvm.features.vm.disk_change.records import DiskChange
from girginosvm.features.vm.disk_change.reports import ReportDiskChange
from girginosvm.features.vm.vm.on_host.task_executor import wait_until
from girginosvm.state.reader import Reader

_POLL_S: Final = 0.3
_GROW_PAUSE_S: Final = 5.0
_PARTS: Final = """SELECT c.*, pool.path AS pool_path,
  EXISTS (SELECT 1 FROM replica r WHERE r.vm = c.vm AND r.node = c.node) AS has_copy,
  EXISTS (SELECT 1 FROM vm WHERE vm.id = c.vm AND vm.node = c.node) AS has_vm,
  EXISTS (SELECT 1 FROM disk_change o JOIN replica r USING (vm, node) WHERE o.vm = c.vm AND o.minor = c.minor
    AND o.step = 'release' AND r.removing = 0 AND o.node NOT IN (SELECT node FROM node_away)) AS other_uses_disk
FROM disk_change c JOIN pool ON pool.id = c.pool WHERE c.node = ? ORDER BY c.vm, c.minor"""
# While a VM has a task or moves, its node does nothing else to its disks.
_IDLE_DISKS: Final = f"""SELECT d.* FROM replica r JOIN replica_disk d USING (vm) WHERE node = ? AND removing = 0
  AND vm NOT IN ({activity.vms_with(*activity.CHANGES)}) ORDER BY vm, n"""


class _Part(DiskChange, frozen=True, kw_only=True):
    pool_path: str
    has_copy: bool
    has_vm: bool
    other_uses_disk: bool


class DiskChangeReconciler:
    """Works on the rows of this node, and enlarges disks that a failure has left smaller than the log has them."""

    name = "disk-change"
    watched_tables = ("disk_change",)
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._steps: dict[str, str] = {}  # what each task works on

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a step waits for DRBD."""
        active = queue.active()  # read first: the rows of these may be older than the end of their task
        self._steps = {subject: step for subject, step in self._steps.items() if subject in active}
        parts, disks = await self._context.read(self._load)
        if not parts and not disks:
            return None
        try:
            observed = {replica.vm: replica for replica in await self._context.host.replicas.observe()}
        except HostError:
            # Creating a volume needs no DRBD, and the change would wait long for it. The next step times out soon.
            self._start_due([part for part in parts if part.step in ("create", "creating")], {}, active, queue)
            raise
        self._start_due(parts, observed, active, queue)
        for disk in disks:
            replica = observed.get(disk.vm)
            if replica is not None and replica.is_in_sync and _is_small(disk, replica):
                queue.keep_running(f"{disk.vm} {disk.minor} size", partial(self._catch_up, disk, replica))
        return _POLL_S if parts else None

    def _start_due(
        self, parts: list[_Part], observed: dict[str, ObservedReplica], active: frozenset[str], queue: WorkQueue
    ) -> None:
        for part in parts:
            subject, replica = f"{part.vm} {part.minor}", observed.get(part.vm)
            if subject in active:
                if self._steps.get(subject) != part.step and part.step in ("drop", "delete"):
                    queue.cancel(subject)  # the change was given up
            elif is_due(part, replica, has_copy=part.has_copy, other_uses_disk=part.other_uses_disk):
                self._steps[subject] = part.step
                queue.submit(subject, partial(self._run, part))

    def _load(self, reader: Reader) -> tuple[list[_Part], list[ReplicatedDisk]]:
        node = (self._context.node,)
        return reader.load(_Part, _PARTS, node), reader.load(ReplicatedDisk, _IDLE_DISKS, node)

    async def _run(self, part: _Part) -> None:
        report = partial(ReportDiskChange, vm=part.vm, node=part.node, change=part.created_index, step=part.step)
        try:
            is_done = await self._work(part)
        except HostError as error:
            if part.step in ("drop", "delete"):  # nobody waits for it, and it is tried again
                raise
            await self._context.propose(report(problem_code=error.code, problem=error.detail[:1000]))
            return
        if is_done:
            await self._context.propose(report())
        else:
            await asyncio.sleep(_POLL_S)  # the end of a task starts the next round

    async def _work(self, part: _Part) -> bool:
        """Do what a step needs of the host. Returns false if it has to be called again."""
        host = self._context.host
        match part.step:
            case "creating":
                await self._create(part)
            case "extend":
                await host.replicas.make_room(part.vm, part.volume, part.size_bytes)
            case "attach" if part.has_vm:
                return await host.replicas.activate_disk(part.vm, part.volume)
            case "drop" if part.has_copy:  # the replica reconciler may just be giving the disk to DRBD
                async with resource_locks(self._context)[part.vm]:
                    replica = next((each for each in await host.replicas.observe() if each.vm == part.vm), None)
                return is_due(part, replica, has_copy=True, other_uses_disk=False)
            case "delete" if not part.keeps:
                if part not in (await read_after_own_entry(self._context, self._load))[0]:
                    return False
                await host.volumes.remove(self._context.host_path(part.backing))
        return True

    async def _create(self, part: _Part) -> None:
        """Create the volume. Both nodes fill theirs from the same image, so DRBD has nothing to copy."""
        context, base, base_format = self._context, "", ""
        if part.image:
            await wait_until(partial(context.read, partial(images.has_arrived, image=part.image, node=context.node)))
            base_format = await context.read(lambda reader: images.get_image(reader, part.image).format)
            base = str(context.image_path(images.file_name(part.image, base_format)))
        spec = VolumeSpec(
            path=context.host_path(part.backing),
            format="raw",
            size_bytes=backing_bytes(part.size_bytes),
            pool=context.host_path(part.pool_path),
            base=base,
            base_format=base_format,
            full_copy=True,
        )
        await context.host.volumes.ensure_pool(spec.pool)
        await context.host.volumes.ensure(spec)

    async def _catch_up(self, disk: ReplicatedDisk, replica: ObservedReplica) -> None:
        """Enlarge a disk whose task has ended between its commit and DRBD's resize."""
        host = self._context.host
        if not replica.primary:
            await host.replicas.make_room(disk.vm, disk.volume_number, disk.size_bytes)
        elif await host.replicas.grow(disk.vm, disk.volume_number, disk.size_bytes):
            await host.devices.grow_disk(disk.vm, DiskSpec(device_path(disk.minor), "raw", ""), disk.size_bytes)
            return
        await asyncio.sleep(_GROW_PAUSE_S)


def _is_small(disk: ReplicatedDisk, replica: ObservedReplica) -> bool:
    found = replica.find_disk(disk.volume_number)
    return found is not None and found.is_attached and found.size_bytes < disk.size_bytes
