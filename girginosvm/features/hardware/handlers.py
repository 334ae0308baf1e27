"""Changes the devices of a VM on its host."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.hung_domains import find_settled
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.hardware.commands import ApplyOptions
from girginosvm.features.hardware.disks import AttachDiskTask, DetachDiskTask, GrowDiskTask
from girginosvm.features.hardware.interfaces import AttachInterfaceTask, DetachInterfaceTask
from girginosvm.features.vm.desired_state import DesiredVm
from girginosvm.features.vm.on_host import plan as plans
from girginosvm.features.vm.on_host.host_state import current_taps
from girginosvm.features.vm.on_host.report_diff import TRANSIENT_ERRORS
from girginosvm.features.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.on_host.task_executor import TaskContext, wait_until

_NETWORK_TIMEOUT_S: Final = 60


async def _update(work: TaskContext, vm: DesiredVm) -> None:
    await work.node.host.devices.update(work.steps.domain_spec(vm))


async def _apply_options(work: TaskContext, task: ApplyOptions) -> None:
    if task.options.iso:
        await work.wait_for_image(task.options.iso)
    await _update(work, replace(work.vm, options=task.options))


async def _attach_disk(work: TaskContext, task: AttachDiskTask) -> None:
    disk = work.vm.disk(task.number)
    await work.steps.run(work.vm, plans.EnsureVolume(disk))
    try:
        await _update(work, work.vm)
    except HostError as error:
        if error.code in TRANSIENT_ERRORS:
            raise
        # The volume is removed only if no guest has it: an attempt before a crash may have attached it, and the guest
        # may have written to it.
        domain = find_settled(await work.node.host.domains.observe(), work.vm.id)
        if domain is None or all(used.path != disk.path for used in domain.disks):
            await work.node.host.volumes.remove(disk.path)
            raise


async def _grow_disk(work: TaskContext, task: GrowDiskTask) -> None:
    disk = work.vm.disk(task.number)
    await work.node.host.devices.grow_disk(work.vm.id, disk_spec(work.vm, disk), disk.size_bytes)


async def _detach_disk(work: TaskContext, task: DetachDiskTask) -> None:
    await _update(work, replace(work.vm, disks=tuple(disk for disk in work.vm.disks if disk.number != task.number)))


async def _attach_interface(work: TaskContext, task: AttachInterfaceTask) -> None:
    host, nic = work.node.host, next(nic for nic in work.vm.nics if nic.mac == task.mac)

    async def is_ready() -> bool:
        has_bridge = any(bridge.name == nic.bridge and bridge.up for bridge in await host.bridges.observe())
        return has_bridge and nic.tap in current_taps((work.vm,), await host.filter.observe())

    try:
        await asyncio.wait_for(wait_until(is_ready), _NETWORK_TIMEOUT_S)
    except TimeoutError as error:
        detail = phrase(
            "bridge {bridge} or the filter of the interface is not ready; girginosvm doctor says why", bridge=nic.bridge
        )
        raise HostError("bridge-failed", detail) from error
    await _update(work, work.vm)


async def _detach_interface(work: TaskContext, task: DetachInterfaceTask) -> None:
    await _update(work, replace(work.vm, nics=tuple(nic for nic in work.vm.nics if nic.mac != task.mac)))


HANDLERS: Final[dict[type, object]] = {
    ApplyOptions: _apply_options,
    AttachDiskTask: _attach_disk,
    GrowDiskTask: _grow_disk,
    DetachDiskTask: _detach_disk,
    AttachInterfaceTask: _attach_interface,
    DetachInterfaceTask: _detach_interface,
}
