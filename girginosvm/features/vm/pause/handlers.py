"""Saves the memory of a VM on its host."""

from __future__ import annotations

import os
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.pause.commands import HibernateTask
from girginosvm.features.vm.snapshot.handlers import explaining_full_pool
from girginosvm.features.vm.vm.on_host.plan import has_guest
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler


async def _require_pool(work: TaskContext, task: HibernateTask) -> None:
    await work.node.host.volumes.observe(os.path.dirname(work.node.host_path(task.path)), ())


async def _save(work: TaskContext, task: HibernateTask) -> None:
    await work.show(message("step.saving-memory"))
    with explaining_full_pool(work, phrase("the VM was not hibernated")):
        await work.node.host.snapshots.save_memory(work.vm.id, work.node.host_path(task.path))


async def _is_saved(work: TaskContext, task: HibernateTask) -> bool:
    """Return whether the guest has ended with its memory saved, as after a cancellation that came too late."""
    if any(map(has_guest, await work.node.host.domains.observe([work.vm.id]))):
        return False
    try:
        await work.node.host.snapshots.save_memory(work.vm.id, work.node.host_path(task.path))
    except HostError:
        return False
    return True


HANDLERS: Final[dict[type, object]] = {
    HibernateTask: TaskHandler(_save, check=_require_pool, has_taken_effect=_is_saved)
}
