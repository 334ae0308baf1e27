"""Examines an adopted VM on its host, and copies its disks."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict, HostError, Problem, disk_error
from girginosvm.core.host.host_types import DiskSpec, disk_target
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.host.vm_types import Definition
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.settled_domain import settled_domain
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.transfer.adopted_conversion.commands import (
    ConversionPreview,
    ConvertTask,
    PreviewConversion,
    require_adopted,
    still_running,
)
from girginosvm.features.transfer.adopted_conversion.reports import (
    AdoptedHardware,
    BookConversion,
    CommitConversion,
    OriginalDisk,
    definition_changed,
)
from girginosvm.features.vm.hardware.disks import MAX_DISKS
from girginosvm.features.vm.hardware.interfaces import MAX_INTERFACES
from girginosvm.features.vm.vm.desired_state import DesiredDisk
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.options import platform_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import decode_task, task_ended


class _Examination(NamedTuple):
    hardware: AdoptedHardware
    definition: Definition
    refusal: Problem | None


async def _examine(context: NodeContext, vm: str, name: str) -> _Examination:
    domain = await settled_domain(context, vm)
    if domain is None:
        raise HostError("domain-missing", message("step.domain-gone"))
    definition, sizes = await context.host.devices.read_definition(vm), await context.host.domains.disk_sizes(vm)
    by_target = {disk.target: disk for disk in definition.disks}
    hardware = AdoptedHardware(
        vcpu=domain.vcpu,
        memory_bytes=domain.memory_bytes,
        firmware=domain.firmware.value,
        secure_boot=definition.secure_boot,
        tpm=definition.tpm,
        **(platform_of(definition) if definition.os == "windows" else {}),
        machine_type=domain.processor.machine_type if domain.processor else "",
        disks=tuple(
            OriginalDisk(path=disk.path, format=disk.format, target=disk.target, size_bytes=sizes.get(disk.path, 0))
            for disk in (by_target[target] for target in definition.data_targets)
        ),
        nics=domain.nics,
    )
    if obstacles := (*definition.obstacles, *_find_obstacles(hardware)):
        detail = phrase("cannot convert VM {name}: {reason}", name=name, reason=clauses(obstacles))
        return _Examination(hardware, definition, Conflict("conversion-unsupported", detail))
    return _Examination(hardware, definition, still_running(name) if plans.has_guest(domain) else None)


def _find_obstacles(hardware: AdoptedHardware) -> Iterator[Message]:
    if not 0 < len(hardware.disks) <= MAX_DISKS or len(hardware.nics) > MAX_INTERFACES:
        yield phrase("a VM has 1 to {disks} disks, and at most {nics} interfaces", disks=MAX_DISKS, nics=MAX_INTERFACES)
    for disk in hardware.disks:
        if not disk.size_bytes:
            yield phrase("the disk {path} is missing or damaged", path=disk.path)


def _describe_changes(found: _Examination) -> Iterator[Message]:
    for number, disk in enumerate(found.hardware.disks):
        yield phrase(
            "{path} ({old}) is copied, and becomes {new}", path=disk.path, old=disk.target, new=disk_target(number)
        )
    yield from found.definition.losses
    for nic in found.hardware.nics:
        yield phrase("interface {mac} can use only its assigned addresses, and may get another name", mac=nic.mac)
    yield phrase("cloud-init, if the guest has it, sets the host name and the network once more")


async def _preview(context: NodeContext, request: PreviewConversion, actor: Actor) -> ConversionPreview:
    vm = await context.read(lambda reader: get_vm(reader, request.vm))
    require_adopted(vm)
    if vm.node != context.node:
        return await ask_node(context, vm.node, request, actor, ConversionPreview)
    found = await _examine(context, vm.id, vm.name)
    changes, refusal = list(_describe_changes(found)), found.refusal
    return ConversionPreview(
        name=vm.name,
        changes=[change.text for change in changes],
        changes_said=changes,
        refused=f"{refusal.detail} ({refusal.code})" if refusal else "",
        refused_said=refusal.detail_message if refusal else None,
    )


async def _require_convertible(work: TaskContext) -> _Examination:
    found = await _examine(work.node, work.vm.id, work.vm.name)
    if found.refusal is not None:
        raise found.refusal
    return found


async def _is_converted(work: TaskContext, task: ConvertTask) -> bool:
    await work.reload()
    return not work.vm.adopted


async def _convert(work: TaskContext, task: ConvertTask) -> None:
    if await _is_converted(work, task):
        return
    node, vm, found = work.node, work.vm.id, await _require_convertible(work)
    await node.propose(BookConversion(vm=vm, node=node.node, task=work.index, hardware=found.hardware))
    await work.show(message("step.copying-disks"))
    await _copy_disks(work, found.hardware.disks)
    if await _require_convertible(work) != found:
        raise definition_changed()
    await asyncio.to_thread(_save_definition, node.settings.path("converted", f"{vm}.xml"), found.definition.text)
    work.commit()
    await node.propose(CommitConversion(vm=vm, node=node.node, task=work.index, hardware=found.hardware))


async def _copy_disks(work: TaskContext, originals: tuple[OriginalDisk, ...]) -> None:
    await work.reload()
    node, task = work.node, work.vm.task and decode_task(work.vm.task)
    if not isinstance(task, ConvertTask):
        raise task_ended(work.vm.id)
    pool = await node.read(lambda reader: get_pool(reader, task.pool))
    for original, path in zip(originals, task.held_disks, strict=True):
        copy = DesiredDisk(node.host_path(path), format_of(path), original.copy_bytes, node.host_path(pool.path))
        await node.host.volumes.remove(copy.path)  # the original may have changed since an earlier attempt
        await work.steps.run(work.vm, plans.EnsureVolume(copy))
        source = DiskSpec(original.path, original.format, original.target)
        await node.host.volumes.copy(source, disk_spec(work.vm, copy), original.size_bytes)


def _save_definition(path: Path, text: str) -> None:
    """Keep the former definition, with which an administrator can go back to the original disks."""
    try:
        path.parent.mkdir(mode=0o700, exist_ok=True)
        path.unlink(missing_ok=True)
        write_file(path, text.encode())
        fsync_path(path.parent)
    except OSError as error:
        raise disk_error("directory-refused", str(path), error) from error


HANDLERS: Final[dict[type, object]] = {
    PreviewConversion: _preview,
    ConvertTask: TaskHandler(_convert, has_taken_effect=_is_converted),
}
