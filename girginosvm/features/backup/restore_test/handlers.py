"""Runs a restore test on the node of its temporary VM."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final, cast

from msgspec.structs import replace

from girginosvm.core.errors import Conflict, HostError
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.restore_test import screenshots
from girginosvm.features.backup.restore_test.queries import ShowRestoreTestScreenshot
from girginosvm.features.backup.restore_test.task import RestoreTestTask
from girginosvm.features.backup.vm_restore import firmware
from girginosvm.features.backup.vm_restore import handlers as restores
from girginosvm.features.backup.vm_restore.new_vm import NewVmTask
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.tasks import TaskResult

_POLL_S: Final = 1.0
_RESTORE: Final = cast(TaskHandler, restores.HANDLERS[NewVmTask])


async def _test(work: TaskContext, task: RestoreTestTask) -> TaskResult:
    """It never calls ``work.commit``: nothing of the VM is kept, so a user can end the test at any time."""
    if not await _has_guest(work):  # a guest outlives the agent
        _, files = await restores.fill_new_vm(work, task)
        if firmware.has_firmware_state(work.vm):
            await firmware.install_files(work, work.vm, files)
        await _start(work)
    await work.show(message("step.restore-test-booting"))
    try:
        has_answered = await wait_for_agent(work, task.timeout_s)
    except HostError as error:
        if error.code != "domain-off":
            raise
        await screenshots.save(work.node, work.vm.id)
        raise HostError("restore-test-failed", error.cause) from error
    await screenshots.save(work.node, work.vm.id)
    if not has_answered and task.expects_agent:
        detail = phrase("the guest agent has not answered within {seconds} seconds", seconds=task.timeout_s)
        raise HostError("restore-test-failed", detail)
    return {"has_answered": int(has_answered)}


async def _has_guest(work: TaskContext) -> bool:
    return any(plans.has_guest(domain) for domain in await work.node.host.domains.observe((work.vm.id,)))


async def _start(work: TaskContext) -> None:
    """The guest gets no user-data: cloud-init would run it again for the new ID, and it may power the guest off."""
    await work.reload()
    require_host_stays(work)
    for step in (plans.EnsureSeed(), plans.Define("its backup is tested"), plans.Start("its backup is tested")):
        await work.steps.run(replace(work.vm, user_data=""), step)


async def wait_for_agent(work: TaskContext, timeout_s: int) -> bool:
    """Return whether the guest agent answers in time. Raises HostError ``domain-off`` if the guest stops."""
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + timeout_s
    while True:
        with contextlib.suppress(HostError):
            if await work.node.host.guest_probes.ask_agent(work.vm.id):
                return True
        is_late = clock() >= deadline_s
        await _require_running(work, is_last=is_late)
        if is_late:
            return False
        await asyncio.sleep(_POLL_S)


async def _require_running(work: TaskContext, *, is_last: bool) -> None:
    """Other errors say nothing about the guest, so they count only when the time is over."""
    try:
        await work.node.host.guest_probes.activity(work.vm.id)
    except HostError as error:
        require_host_stays(work)
        if error.code == "domain-off":
            raise HostError("domain-off", phrase("the guest has stopped while it was booting")) from error
        if is_last:
            raise


def require_host_stays(work: TaskContext) -> None:
    """Raise Conflict ``cancelled`` if the host is shutting down."""
    if work.node.host_shutdown.has_begun():
        raise Conflict("cancelled", phrase("cancelled because the host is shutting down"))


async def _undo(work: TaskContext, task: RestoreTestTask) -> None:
    """The deletion of the VM does the same, but needs the log, for which the disks may have left no space."""
    if await _has_guest(work):
        await work.steps.run(work.vm, plans.PowerOff("its restore test has ended"))
    if _RESTORE.undo:
        await _RESTORE.undo(work, task)


HANDLERS: Final[dict[type, object]] = {
    RestoreTestTask: TaskHandler(_test, undo=_undo),
    ShowRestoreTestScreenshot: screenshots.show,
}
