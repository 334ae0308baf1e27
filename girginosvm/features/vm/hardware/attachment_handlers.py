"""Gives a retained disk to a VM on its host."""

from __future__ import annotations

import asyncio
import os
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import DiskSpec, PowerState
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.parsing.units import MIB
from girginosvm.core.system.storage_threads import real_path
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.replica.service import device_path
from girginosvm.features.shared.settled_domain import settled_domain
from girginosvm.features.storage.pool.records import find_retained_disk_at
from girginosvm.features.vm.disk_change import handlers as two_nodes
from girginosvm.features.vm.disk_change.records import parts_of
from girginosvm.features.vm.hardware.attachment import ReportDiskCopied, disk_in_use
from girginosvm.features.vm.hardware.disk_changes import not_off
from girginosvm.features.vm.hardware.disk_tasks import (
    CopyRetainedDiskTask,
    ReplaceDiskTask,
    ReplicateRetainedDiskTask,
    ReuseDiskTask,
)
from girginosvm.features.vm.vm.desired_state import DesiredDisk
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.tasks import decode_task

_ROUNDING_BYTES: Final = 128 * MIB  # LVM rounds a volume up to whole extents


async def _measure_unused(work: TaskContext, path: str) -> int:
    """Return the size of a volume. Raises an error if it is missing, or if another domain has it or may have it."""
    volumes = await work.node.host.volumes.observe(os.path.dirname(path))
    size_bytes = next((volume.size_bytes for volume in volumes if volume.path == path), 0)
    if not size_bytes:
        raise HostError("volume-lost", phrase("the disk {path} is missing or damaged", path=path))
    others = [domain for domain in await work.node.host.domains.observe() if domain.id != work.vm.id]
    for domain in others:
        if domain.power is PowerState.UNKNOWN:
            raise HostError("libvirt-timeout", phrase("libvirt does not say which disks {name} has", name=domain.name))

    def find_user() -> str | None:
        users = {real_path(disk.path): domain.name for domain in others for disk in domain.disks if disk.path}
        return users.get(real_path(path))

    if user := await asyncio.to_thread(find_user):
        raise disk_in_use(path, user)
    return size_bytes


async def _update_guest(work: TaskContext) -> None:
    await work.node.host.devices.update(work.steps.domain_spec(work.vm))


async def _reuse(work: TaskContext, task: ReuseDiskTask) -> None:
    await _prepare_for_use(work, work.vm.disk(task.number))
    await _update_guest(work)


async def _prepare_for_use(work: TaskContext, disk: DesiredDisk) -> None:
    """Check a volume, and delete the snapshots in it: no command would list or free them, and no pool book them."""
    if await _measure_unused(work, disk.path) != disk.size_bytes:
        detail = phrase(
            "the size of {path} differs from the recorded size of the disk, which can happen after replication; "
            "use --pool to copy the disk",
            path=disk.path,
        )
        raise HostError("disk-unsupported", detail)
    if disk.keeps_snapshots:
        await work.node.host.volumes.remove_snapshots(disk.path)


async def _replace(work: TaskContext, task: ReplaceDiskTask) -> None:
    retained = task.held_disks[0]
    listed = await work.node.read(lambda reader: find_retained_disk_at(reader, work.node.node, retained))
    path = work.node.host_path(retained)
    if listed is None:
        raise HostError("volume-lost", phrase("the disk {path} is missing or damaged", path=path))
    if plans.has_guest(await settled_domain(work.node, work.vm.id)):
        raise not_off(work.vm.name)
    disk = replace(work.vm.disk(task.number), path=path, format=format_of(path), size_bytes=listed.size_bytes)
    await _prepare_for_use(work, disk)


async def _guest_has_disk(work: TaskContext, task: ReuseDiskTask) -> bool:
    domain, path = await settled_domain(work.node, work.vm.id), work.vm.disk(task.number).path
    return domain is not None and any(disk.path == path for disk in domain.disks)


async def _unused_source(work: TaskContext, retained: str) -> tuple[DiskSpec, int]:
    """Return a retained disk, and the size of its volume.

    That can be less than the listed size, if the VM was deleted before the last step of an enlargement.
    """
    path = work.node.host_path(retained)
    listed = await work.node.read(lambda reader: find_retained_disk_at(reader, work.node.node, retained))
    size_bytes = await _measure_unused(work, path)
    if listed is not None and size_bytes > backing_bytes(listed.size_bytes) + _ROUNDING_BYTES:
        detail = phrase(
            "{path} is larger than the recorded size of the retained disk, so a copy would be incomplete", path=path
        )
        raise HostError("disk-unsupported", detail)
    return DiskSpec(path, format_of(path), ""), size_bytes


async def _is_copied(work: TaskContext, task: CopyRetainedDiskTask) -> bool:
    """The task is read again, since this node may have begun with a database that lacked its own report."""
    await work.reload()
    stored = work.vm.task and decode_task(work.vm.task)
    return isinstance(stored, CopyRetainedDiskTask) and stored.is_copied


async def _copy(work: TaskContext, task: CopyRetainedDiskTask) -> None:
    if not await _is_copied(work, task):
        volumes, disk = work.node.host.volumes, work.vm.disk(task.number)
        source, source_bytes = await _unused_source(work, task.held_disks[0])
        async with work.beside_guest(message("step.copying-disks"), new_disk=task.number):
            await work.steps.run(work.vm, plans.EnsureVolume(disk))
            await volumes.copy(source, disk_spec(work.vm, disk), min(source_bytes, disk.size_bytes))
        work.commit()
        await work.node.propose(ReportDiskCopied(vm=work.vm.id, node=work.node.node, task=work.index))
    await _update_guest(work)


async def _replicate(work: TaskContext, task: ReplicateRetainedDiskTask) -> None:
    if not await two_nodes.is_committed(work, task):
        host = work.node.host
        source, source_bytes = await _unused_source(work, task.held_disks[0])
        await two_nodes.prepare(work, task)
        part, *_ = await work.node.read(lambda reader: parts_of(reader, work.vm.id, work.index))
        async with work.beside_guest(message("step.copying-disks")):
            target = DiskSpec(device_path(part.minor), "raw", "")
            await host.volumes.copy(source, target, min(source_bytes, part.size_bytes))
        # The VM's protection does not depend on this disk yet, so its other copy may have missed writes.
        if not await host.replicas.activate_disk(work.vm.id, part.volume):
            detail = phrase("the other copy of its disks is not connected, or not up to date")
            raise HostError("replica-not-ready", detail)
    work.commit()
    await two_nodes.commit(work)
    await _update_guest(work)


HANDLERS: Final[dict[type, object]] = {
    ReuseDiskTask: TaskHandler(_reuse, has_taken_effect=_guest_has_disk),
    ReplaceDiskTask: TaskHandler(_replace),
    CopyRetainedDiskTask: TaskHandler(_copy, has_taken_effect=_is_copied),
    ReplicateRetainedDiskTask: TaskHandler(_replicate, has_taken_effect=two_nodes.is_committed),
}
