"""Lists the VMs of a host, and describes many of them. One that cannot be read does not stop the others."""

from __future__ import annotations

import asyncio
from typing import Final

from msgspec.structs import replace

from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.converter.addresses import parse_source
from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.remote_jobs import DescribeSeveral, Description, ListedVm, ListRemote
from girginosvm.core.errors import ErrorInfo, Problem
from girginosvm.core.texts.phrases import clauses
from girginosvm.daemon.converter import esxi, libvirt_domain, proxmox, values
from girginosvm.daemon.converter.passes import DESCRIBE
from girginosvm.daemon.converter.source_host import SourceHost, connect

_LIST: Final = {"proxmox": proxmox.list_vms, "esxi": esxi.list_vms, "libvirt": libvirt_domain.list_vms}
_AT_A_TIME: Final = 4  # OpenSSH allows ten sessions on a connection, and counts those that are just closing


async def list_vms(job: ListRemote) -> tuple[ListedVm, ...]:
    """Return each VM once, in the order of the IDs."""
    async with connect(job.source) as host:
        found = {vm.id: vm for vm in reversed(await _LIST[job.source.address.platform](host))}
    return tuple(sorted(found.values(), key=lambda vm: values.natural_order(vm.id)))


async def describe_several(job: DescribeSeveral, progress: ReportProgress) -> tuple[Description, ...]:
    """Return a description for each path."""
    slots, done = asyncio.Semaphore(_AT_A_TIME), 0

    async def describe(host: SourceHost, path: str) -> Description:
        nonlocal done
        try:
            address = parse_source(str(replace(job.source.address, path=path)))
            async with slots:
                return Description(await DESCRIBE[address.platform](host, address.path, DiskChoice()))
        except Problem as problem:
            said = clauses(filter(None, (problem.cause, problem.hint_message)))
            return Description(problem=ErrorInfo(problem.code, said.text, said))
        finally:
            progress(done := done + 1, len(job.paths))

    async with connect(job.source) as host:
        if job.source.address.platform == "esxi":
            host.listed_vms = await esxi.list_vms(host)
        return tuple(await asyncio.gather(*(describe(host, path) for path in job.paths)))
