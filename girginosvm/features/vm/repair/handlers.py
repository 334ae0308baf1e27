"""The preflight checks of this feature, and the handlers of its tasks."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from girginosvm.core.access import Actor
from girginosvm.core.parsing.ssh_keys import parse_authorized_keys
from girginosvm.core.texts.messages import message
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.service import file_name, get_image
from girginosvm.features.vm.disk_change import handlers as changes
from girginosvm.features.vm.repair import firmware
from girginosvm.features.vm.repair.access import AddSshKeys, AddSshKeysTask, SetPasswordTask
from girginosvm.features.vm.repair.cloud_init import SetUserData, ShowUserData, UserData, find_draft
from girginosvm.features.vm.repair.guest_command import RunInGuest, RunInOwnGuest
from girginosvm.features.vm.repair.guest_command_handlers import run_in_guest, run_in_own_guest
from girginosvm.features.vm.repair.network_reset import ResetNetworkTask
from girginosvm.features.vm.repair.rebuild import RebuildReplicatedTask, RebuildTask, RebuildVm
from girginosvm.features.vm.repair.root_password_handlers import hash_password, windows_password
from girginosvm.features.vm.repair.ssh_command import ShowSshCommand
from girginosvm.features.vm.repair.ssh_command_handlers import show_ssh_command
from girginosvm.features.vm.repair.uefi_reset import ResetUefiTask
from girginosvm.features.vm.snapshot.handlers import create_snapshot, remove_new_snapshot, require_pools
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.options import get_options, platform_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import TaskResult
from girginosvm.features.vm.vm.user_data import normalize_user_data
from girginosvm.state.reader import Reader


async def _show_user_data(context: NodeContext, request: ShowUserData, actor: Actor) -> UserData:
    row, draft = await context.read(lambda reader: (get_vm(reader, request.vm), find_draft(reader, request.vm)))
    return UserData(context.decrypt(row.user_data if draft is None else draft), draft is not None)


async def _check_user_data(context: NodeContext, command: SetUserData, actor: Actor) -> SetUserData:
    has_keys = await context.read(lambda reader: get_vm(reader, command.vm).ssh_keys != "[]")
    os = await context.read(lambda reader: get_options(reader, command.vm).os)
    return replace(
        command, user_data=await asyncio.to_thread(normalize_user_data, command.user_data, has_keys=has_keys, os=os)
    )


async def _normalize_keys(context: NodeContext, command: AddSshKeys, actor: Actor) -> AddSshKeys:
    return replace(command, keys="\n".join(parse_authorized_keys((command.keys,))))


async def _check_new_system(context: NodeContext, command: RebuildVm, actor: Actor) -> RebuildVm:
    """Normalize the SSH keys, and replace the password by what is stored for the system that the VM will have."""

    def load(reader: Reader) -> tuple[str, str]:
        row, draft = get_vm(reader, command.vm), find_draft(reader, command.vm)
        os = get_options(reader, row.id).os
        if command.image not in ("", row.image):
            os = platform_of(get_image(reader, command.image)).get("os", os)
        return os, row.user_data if draft is None else draft

    command = replace(command, ssh_keys=parse_authorized_keys(command.ssh_keys))
    if not command.password:
        return command
    os, user_data = await context.read(load)
    if os == "windows":
        return replace(command, password=windows_password(command.password))
    return replace(
        command, password=await asyncio.to_thread(hash_password, command.password, context.decrypt(user_data))
    )


async def _rebuild(work: TaskContext, task: RebuildTask) -> None:
    await work.wait_for_image(task.image)
    base = str(work.node.image_path(file_name(task.image, task.image_format)))
    path = work.node.host_path(task.path)
    disk = replace(work.vm.disk(0), path=path, size_bytes=task.size_bytes, base=base, base_format=task.image_format)
    async with work.beside_guest(message("step.creating-disk")):
        await _remove_new_disk(work, task)  # a rebuild that has failed may have left a disk from another image
        await work.steps.run(work.vm, plans.EnsureVolume(disk))
    work.commit()
    await work.steps.run(work.vm, plans.PowerOff("it is rebuilt"))


async def _rebuild_replicated(work: TaskContext, task: RebuildReplicatedTask) -> None:
    await changes.prepare(work, task)
    work.commit()
    await work.steps.run(work.vm, plans.PowerOff("it is rebuilt"))
    await changes.commit(work)
    await changes.wait_for_former_disk(work)


async def _remove_new_disk(work: TaskContext, task: RebuildTask) -> None:
    await work.node.host.volumes.remove(work.node.host_path(task.path))


async def _check_snapshot(work: TaskContext, task: ResetNetworkTask) -> None:
    if task.snapshot:
        await require_pools(work, task.snapshot)


async def _reset_network(work: TaskContext, task: ResetNetworkTask) -> TaskResult | None:
    return await create_snapshot(work, task.snapshot) if task.snapshot else None


async def _remove_snapshot(work: TaskContext, task: ResetNetworkTask) -> None:
    if task.snapshot:
        await remove_new_snapshot(work, task.snapshot)


async def _add_ssh_keys(work: TaskContext, task: AddSshKeysTask) -> None:
    await work.node.host.guest_agents.add_ssh_keys(work.vm.id, task.user, task.keys)


async def _set_password(work: TaskContext, task: SetPasswordTask) -> None:
    await work.node.host.guest_agents.set_password(work.vm.id, task.user, work.node.decrypt(task.password))


HANDLERS: Final[dict[type, object]] = {
    ShowSshCommand: show_ssh_command,
    RunInGuest: run_in_guest,
    RunInOwnGuest: run_in_own_guest,
    ShowUserData: _show_user_data,
    SetUserData: _check_user_data,
    AddSshKeys: _normalize_keys,
    RebuildVm: _check_new_system,
    RebuildTask: TaskHandler(_rebuild, undo=_remove_new_disk),
    RebuildReplicatedTask: TaskHandler(_rebuild_replicated, has_taken_effect=changes.is_committed),
    ResetNetworkTask: TaskHandler(_reset_network, check=_check_snapshot, undo=_remove_snapshot),
    AddSshKeysTask: TaskHandler(_add_ssh_keys),
    SetPasswordTask: TaskHandler(_set_password),
    ResetUefiTask: firmware.RESET_HANDLER,
}
