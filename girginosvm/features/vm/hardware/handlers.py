"""Changes the devices of a VM on its host."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection.closed_interfaces import wait_for_old_guest
from girginosvm.features.shared.settled_domain import settled_domain
from girginosvm.features.vm.disk_change.handlers import wait_for_image_on_standby
from girginosvm.features.vm.hardware import attachment_handlers
from girginosvm.features.vm.hardware.commands import ApplyOptions, GrowGuest
from girginosvm.features.vm.hardware.disk_tasks import AttachDiskTask, DetachDiskTask, GrowDiskTask
from girginosvm.features.vm.hardware.interfaces import AttachInterfaceTask, DetachInterfaceTask
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.address_waits import wait_until_unanswered
from girginosvm.features.vm.vm.on_host.host_state import current_taps
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler, wait_until

_NETWORK_TIMEOUT_S: Final = 60


async def _update(work: TaskContext, vm: DesiredVm) -> None:
    await work.node.host.devices.update(work.steps.domain_spec(vm))


async def _guest(work: TaskContext) -> ObservedDomain | None:
    return await settled_domain(work.node, work.vm.id)


async def _apply_options(work: TaskContext, task: ApplyOptions) -> None:
    for iso in task.options.isos:
        await work.wait_for_image(iso)
        if iso not in work.vm.options.isos:
            await wait_for_image_on_standby(work, iso)
    work.commit()
    await _update(work, replace(work.vm, options=task.options))


async def _grow_guest(work: TaskContext, task: GrowGuest) -> None:
    if task.options != work.vm.options:
        await _apply_options(work, task)
    work.commit()
    await work.node.host.devices.grow_guest(work.steps.domain_spec(work.vm))


async def _restore_options(work: TaskContext, task: ApplyOptions) -> None:
    await _update(work, work.vm)


async def _attach_disk(work: TaskContext, task: AttachDiskTask) -> None:
    async with work.beside_guest(message("step.creating-disk"), new_disk=task.number):
        await work.steps.run(work.vm, plans.EnsureVolume(work.vm.disk(task.number)))
    work.commit()
    await _update(work, work.vm)


async def _has_disk(work: TaskContext, task: AttachDiskTask) -> bool:
    """An attempt without an answer, or before a crash, may have attached the disk, and the guest may write to it."""
    domain, path = await _guest(work), work.vm.disk(task.number).path
    return domain is not None and any(disk.path == path for disk in domain.disks)


async def _remove_new_disk(work: TaskContext, task: AttachDiskTask) -> None:
    """A shared disk is deleted through the log, since a node that has taken the VM over would use it."""
    if not (disk := work.vm.disk(task.number)).is_shared:
        await work.node.host.volumes.remove(disk.path)


async def _grow_disk(work: TaskContext, task: GrowDiskTask) -> None:
    disk = work.vm.disk(task.number)
    await work.node.host.devices.grow_disk(work.vm.id, disk_spec(work.vm, disk), disk.size_bytes)


async def _has_grown(work: TaskContext, task: GrowDiskTask) -> bool:
    disk = work.vm.disk(task.number)
    await _guest(work)  # a QEMU that hangs may still enlarge it
    try:
        volumes = await work.node.host.volumes.observe(disk.pool)
    except HostError:  # without its pool, it cannot have been enlarged either
        return False
    return any(volume.path == disk.path and volume.size_bytes >= disk.size_bytes for volume in volumes)


async def _detach_disk(work: TaskContext, task: DetachDiskTask) -> None:
    await _update(work, replace(work.vm, disks=tuple(disk for disk in work.vm.disks if disk.number != task.number)))


async def _attach_interface(work: TaskContext, task: AttachInterfaceTask) -> None:
    host, nic = work.node.host, next(nic for nic in work.vm.nics if nic.mac == task.mac)

    async def is_ready() -> bool:
        has_bridge = nic.bridge in await host.bridges.up_names()
        return has_bridge and nic.tap in current_taps((work.vm,), await host.filter.observe())

    if not await is_ready():
        await work.show(message("step.bridge", bridge=nic.bridge))
    try:
        await asyncio.wait_for(wait_until(is_ready), _NETWORK_TIMEOUT_S)
    except TimeoutError as error:
        detail = phrase(
            "bridge {bridge} or the filter of the interface is not ready; girginosvm doctor says why", bridge=nic.bridge
        )
        raise HostError("bridge-failed", detail) from error
    await _update(work, work.vm)


async def _has_interface(work: TaskContext, task: AttachInterfaceTask) -> bool:
    """An interface that the guest has must keep its address and its filter."""
    domain = await _guest(work)
    return domain is not None and any(nic.mac == task.mac for nic in domain.nics)


async def _detach_interface(work: TaskContext, task: DetachInterfaceTask) -> None:
    await wait_for_old_guest(work.node, work.vm.id)  # the end of the task frees the addresses
    await _update(work, replace(work.vm, nics=tuple(nic for nic in work.vm.nics if nic.mac != task.mac)))
    await _wait_for_silence(work, task)


async def _wait_for_silence(work: TaskContext, task: AttachInterfaceTask | DetachInterfaceTask) -> None:
    """The host answers for an interface until it has noticed that the tap is gone."""
    await wait_until_unanswered(work.node, work.vm.id, task.mac)


HANDLERS: Final[dict[type, object]] = {
    ApplyOptions: TaskHandler(_apply_options, undo=_restore_options),
    GrowGuest: TaskHandler(_grow_guest, undo=_restore_options),
    AttachDiskTask: TaskHandler(_attach_disk, has_taken_effect=_has_disk, undo=_remove_new_disk),
    **attachment_handlers.HANDLERS,
    GrowDiskTask: TaskHandler(_grow_disk, has_taken_effect=_has_grown),
    DetachDiskTask: TaskHandler(_detach_disk),
    AttachInterfaceTask: TaskHandler(_attach_interface, has_taken_effect=_has_interface, undo=_wait_for_silence),
    DetachInterfaceTask: TaskHandler(_detach_interface),
}
