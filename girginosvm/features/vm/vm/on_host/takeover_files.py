"""Keeps the serial console log, UEFI variables and TPM that a VM has left on a host from which it was taken over.

The log may say why the host has failed. The others may be newer than those that the VM got on its new host.
"""

from __future__ import annotations

import shutil
from functools import partial
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.system import path_checks
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.on_host import serial_log
from girginosvm.state.reader import Reader

_SUBJECT: Final = "takeover files"


async def keep_takeover_files(context: NodeContext, vm: str, generation: int) -> None:
    """Move them into a directory of their own. The VM must be off on this host."""
    directory = context.takeover_path(vm, generation)
    await context.host.firmware.set_variables_aside(vm, directory, generation=generation)
    await context.host.firmware.set_tpm_aside(vm, directory, generation=generation)
    for path in serial_log.log_files(context.serial_log_path(vm)):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        shutil.move(path, directory / path.name)


async def start_removal_of_takeover_files(context: NodeContext, queue: WorkQueue) -> None:
    """Delete those of the VMs that no longer exist. An old database may lack a VM, so that needs an entry."""
    directories = path_checks.glob(context.takeover_path(""), "*/")
    if not directories or _SUBJECT in queue.active():
        return
    load = partial(_without_vm, directories)

    async def remove() -> None:
        for directory in await read_after_own_entry(context, load):
            try:
                shutil.rmtree(directory)
            except OSError as error:  # the queue pauses after it, so that the retries do not fill the log
                detail = phrase("cannot delete {path}: {reason}", path=str(directory), reason=error.strerror)
                raise HostError("directory-refused", detail) from error

    if await context.read(load):
        queue.submit(_SUBJECT, remove)


def _without_vm(directories: list[Path], reader: Reader) -> list[Path]:
    """A VM that was lost with its node or its cluster may return."""
    vms = set(reader.column("SELECT id FROM vm UNION SELECT vm FROM lost_settings ORDER BY 1"))
    return [directory for directory in directories if directory.name not in vms]
