"""What an import does with the domain of its VM: the UEFI boot entry, and the trial boot (ADR 0108).

The trial guest writes to the copy itself. That needs no snapshot, since each pass compares all blocks with the source.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from girginosvm.core.access import Actor
from girginosvm.core.converter.file_jobs import DEFAULT_LOADER, FindLoader
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError, NotFound
from girginosvm.core.host.probe_types import IsolatedNic
from girginosvm.core.system import path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.restore_test.handlers import require_host_stays, wait_for_agent
from girginosvm.features.ha.guest_probe.handlers import fetch_screenshot, write_screenshot
from girginosvm.features.ha.guest_probe.queries import Screenshot
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.transfer.vm_import.local_files import screenshot_path
from girginosvm.features.transfer.vm_import.requests import ShowImportScreenshot
from girginosvm.features.transfer.vm_import.task import get_task
from girginosvm.features.transfer.vm_import.trial_network import NetworkTest, socket_path
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import TaskResult


def _isolated(vm: DesiredVm, nics: tuple[IsolatedNic, ...] = ()) -> DesiredVm:
    """Return the VM in no network, and without the CD with the drivers for Windows, which may not have arrived yet."""
    return replace(vm, nics=(), isolated_nics=nics, options=replace(vm.options, second_iso=""))


async def add_boot_entry(work: TaskContext) -> TaskResult:
    """Let a VM with UEFI find its boot loader, and return that. The disks of a fake host contain none."""
    if work.vm.firmware != "uefi" or work.node.settings.fake_host:
        return {}
    disks = {disk.number: TargetDisk(disk.path, disk.format) for disk in work.vm.disks}
    await work.node.host.shared_pools.open_disks([disk.path for disk in disks.values()])
    loader = await work.node.workers.run(FindLoader(tuple(disks[n] for n in work.vm.options.boot_disks or (0,))))
    if loader not in ("", DEFAULT_LOADER):
        await work.reload()
        await work.steps.run(_isolated(work.vm), plans.Define("it gets a boot entry"))
        await work.node.host.firmware.set_boot_entry(work.vm.id, loader)
    return {"loader": loader}


async def start_trial(work: TaskContext, found: Mapping[str, Sequence[str]]) -> NetworkTest:
    """Start the copy with interfaces that are in no network. ``found`` is as for ``NetworkTest``."""
    screenshot_path(work.node, work.vm.id).unlink(missing_ok=True)
    await end_trial(work)
    await add_boot_entry(work)
    require_host_stays(work)
    test = NetworkTest(work.node, work.vm, found)
    await work.steps.run(work.vm, plans.EnsureSeed())
    try:
        await _boot(work, test.nics)
    except HostError as error:
        if error.code != "libvirt-refused" or not test.nics:
            raise
        # A security module of the host may deny QEMU the sockets. The interfaces then stay untested.
        work.node.log.warning("import.trial-without-interfaces", vm=work.vm.name, detail=error.detail)
        await _boot(work, ())
        test.is_possible = False
    return test


async def _boot(work: TaskContext, nics: tuple[IsolatedNic, ...]) -> None:
    for step in (plans.Define("its copy is tried"), plans.Start("its copy is tried")):
        await work.steps.run(_isolated(work.vm, nics), step)


async def watch_trial(work: TaskContext, test: NetworkTest, duration_s: int) -> bool:
    """Probe the interfaces of the trial guest, and return whether its guest agent has answered in time."""
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + duration_s
    async with test.probing():
        if has_answered := await wait_for_agent(work, duration_s):
            await test.wait_until_settled(deadline_s - clock())
    return has_answered


async def save_screenshot(work: TaskContext) -> bool:
    """Save the screen of the trial guest, and return whether it had one."""
    path = screenshot_path(work.node, work.vm.id)
    await write_screenshot(work.node, work.vm.id, path)
    return path_checks.exists(path)


async def end_trial(work: TaskContext) -> None:
    """Remove the trial guest with its UEFI variables and its TPM, also one that has outlived its agent."""
    await work.reload()
    for step in (plans.PowerOff("its trial boot has ended"), plans.Undefine()):
        await work.steps.run(work.vm, step)
    await work.node.host.seeds.remove(str(work.node.seed_path(work.vm.id)))
    for nic in work.vm.nics:  # QEMU leaves its sockets behind when it is killed
        socket_path(work.node, work.vm.id, nic.number).unlink(missing_ok=True)


async def show_screenshot(context: NodeContext, request: ShowImportScreenshot, actor: Actor) -> Screenshot:
    """Return the screen of the last trial boot, from this node's files or from the node that has it."""
    task, vm = await context.read(lambda reader: (get_task(reader, request.name), get_vm(reader, request.name)))
    if vm.node != context.node:
        return await fetch_screenshot(context, vm.node, request.action.path.format(name=vm.id), actor)
    path = screenshot_path(context, vm.id)
    if not (task.last_trial and path_checks.exists(path)):
        detail = phrase("there is no screenshot of a trial boot of VM {name}", name=vm.name)
        raise NotFound("screenshot-missing", detail, hint=f"girginosvm vm import try {vm.name}")
    return Screenshot(rfc3339(path.stat().st_mtime_ns // 10**6), await asyncio.to_thread(path.read_bytes))
