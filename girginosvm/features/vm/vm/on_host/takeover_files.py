"""Keeps the serial console log, UEFI variables and TPM that a VM has left on a host from which it was taken over.

The log may say why the host has failed. The others may be newer than those that the VM got on its new host.
"""

from __future__ import annotations

import shutil

from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.on_host import serial_log


async def keep_takeover_files(context: NodeContext, vm: str, generation: int) -> None:
    """Move them into a directory of their own. The VM must be off on this host."""
    directory = context.takeover_path(vm, generation)
    await context.host.firmware.set_variables_aside(vm, directory, generation=generation)
    await context.host.firmware.set_tpm_aside(vm, directory, generation=generation)
    for path in serial_log.log_files(context.serial_log_path(vm)):
        directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        shutil.move(path, directory / path.name)


async def remove_takeover_files(context: NodeContext) -> None:
    """Delete those of the VMs that no longer exist. One that was lost with its node or its cluster may return."""
    directories = list(context.takeover_path("").glob("*"))
    if not directories:
        return
    sql = "SELECT id FROM vm UNION SELECT vm FROM lost_settings ORDER BY 1"
    vms = set(await context.read(lambda reader: reader.column(sql)))
    for directory in directories:
        if directory.name not in vms:
            shutil.rmtree(directory, ignore_errors=True)
