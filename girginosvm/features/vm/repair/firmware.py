"""Resets the UEFI variables of a VM on its host, and undoes that.

Each task has a directory beside the other files that the VM has left on the host. It has the VM's former file, and
``variables`` in the form that fits every build of the firmware. The directory of a reset is ``uefi-reset-INDEX``, and
that of an undo ``uefi-undo-INDEX-of-uefi-reset-INDEX``. So each undo goes back one reset further.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from girginosvm.core.errors import Conflict, HostError, disk_error
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.repair.uefi_reset import ResetUefiTask, not_stopped
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.hypervisor.firmware.variable_store import UNKNOWN_FORMAT

_VARIABLES: Final = "variables"


async def _reset(work: TaskContext, task: ResetUefiTask) -> None:
    vm, firmware = work.vm, work.node.host.firmware
    await work.steps.run(vm, plans.Define("it gets other UEFI variables"))
    with _as_disk_error(work):
        directory = _find_directory(work) or _choose_directory(work, task)
        if not path_checks.exists(directory / _VARIABLES):
            await asyncio.to_thread(_store, directory, await _read_variables(work))
        # After a crash, the VM may have a file that the first attempt has written.
        target = directory / "repeated" if any(path_checks.glob(directory, "*_VARS.*")) else directory
        await firmware.set_variables_aside(vm.id, target, generation=vm.generation)
        if await firmware.read_variables(vm.id, generation=vm.generation) is not None:
            raise not_stopped(vm.name)  # it was started without girginosvm
        if task.undo:
            source = directory.with_name(directory.name.partition("-of-")[2])
            await firmware.restore_variables(vm.id, (source / _VARIABLES).read_bytes())


async def _put_back(work: TaskContext, _: ResetUefiTask) -> None:
    """After a failure the VM has its variables again, and the task's directory no longer counts."""
    with _as_disk_error(work):
        directory = _find_directory(work)
        if directory is None:
            return
        if path_checks.exists(directory / _VARIABLES) and (variables := (directory / _VARIABLES).read_bytes()):
            await work.node.host.firmware.restore_variables(work.vm.id, variables)
        directory.rename(directory.with_name(f"failed-{directory.name}"))


async def _read_variables(work: TaskContext) -> bytes:
    """A damaged file is a reason for a reset. It is kept, but no undo returns to it."""
    try:
        return await work.node.host.firmware.read_variables(work.vm.id, generation=work.vm.generation) or b""
    except HostError as error:
        if error.detail != UNKNOWN_FORMAT:
            raise
        return b""


def _find_directory(work: TaskContext) -> Path | None:
    """Return the directory that an earlier attempt of this task has made."""
    parent = work.node.takeover_path(work.vm.id)
    patterns = (f"uefi-reset-{work.index}", f"uefi-undo-{work.index}-of-*")
    return next((path for pattern in patterns for path in path_checks.glob(parent, pattern)), None)


def _choose_directory(work: TaskContext, task: ResetUefiTask) -> Path:
    parent = work.node.takeover_path(work.vm.id)
    if not task.undo:
        return parent / f"uefi-reset-{work.index}"
    undone = {path.name.partition("-of-")[2] for path in path_checks.glob(parent, "uefi-undo-*")}
    kept = [
        path
        for path in path_checks.glob(parent, f"uefi-reset-*/{_VARIABLES}")
        if path.parent.name not in undone and path.stat().st_size
    ]
    if not kept:
        detail = phrase("the node of VM {name} has no UEFI variables from before a reset", name=work.vm.name)
        raise Conflict("uefi-reset-refused", detail)
    newest = max(kept, key=lambda path: int(path.parent.name.rpartition("-")[2]))
    return parent / f"uefi-undo-{work.index}-of-{newest.parent.name}"


def _store(directory: Path, variables: bytes) -> None:
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    write_file(directory / "incomplete", variables)
    (directory / "incomplete").rename(directory / _VARIABLES)
    for each in (directory, *directory.parents[:3]):  # they may be new, too
        fsync_path(each)


@contextlib.contextmanager
def _as_disk_error(work: TaskContext) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise disk_error("uefi-variables-unusable", str(work.node.takeover_path(work.vm.id)), error) from error


RESET_HANDLER: Final = TaskHandler(_reset, undo=_put_back)
