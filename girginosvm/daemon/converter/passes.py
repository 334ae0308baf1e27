"""One pass over all disks of a source, and the checks that make the last one an exact copy."""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.backup.stores.bandwidth import BandwidthLimit
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.converter.remote_jobs import CopyRemote, DescribeRemote
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import CopyResult, SourceVm
from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import esxi, libvirt_domain, physical, proxmox
from girginosvm.daemon.converter.disks import write_stamp
from girginosvm.daemon.converter.source_host import SourceHost, connect
from girginosvm.daemon.converter.transfer import clear_rest, copy_disk, run_beside

DESCRIBE: Final = {
    "proxmox": proxmox.describe,
    "esxi": esxi.describe,
    "libvirt": libvirt_domain.describe,
    "physical": physical.describe,
}
_WATCH_INTERVAL_S: Final = 10.0


async def describe(job: DescribeRemote) -> DescribedVm:
    """Return what the source says about itself."""
    async with connect(job.source) as host:
        return await DESCRIBE[job.source.address.platform](host, job.source.address.path, job.disks)


async def copy(job: CopyRemote, progress: ReportProgress) -> CopyResult:
    """Run a pass."""
    async with connect(job.source) as host:
        vm = await _check(host, job)
        if not job.is_last:
            is_locked = vm.platform == "esxi" and vm.is_running
            return CopyResult(0, was_locked=True) if is_locked else await _copy_disks(host, job, vm, progress)
        before = await _stamps(host, vm)
        result = await run_beside(_copy_disks(host, job, vm, progress), _watch(host, job))
        if await _stamps(host, await _check(host, job)) != before:
            raise Conflict(
                "import-source-running",
                phrase("a disk of the source was written during the last pass"),
                hint=phrase("keep the source off, and finish the import again"),
            )
        return result


async def _copy_disks(host: SourceHost, job: CopyRemote, vm: SourceVm, progress: ReportProgress) -> CopyResult:
    limit, total_bytes = BandwidthLimit(job.bandwidth_mib_s * MIB), sum(disk.size_bytes for disk in vm.disks)
    compared_bytes = copied_bytes = 0

    def count(length: int) -> None:
        nonlocal compared_bytes
        compared_bytes += length
        progress(compared_bytes, total_bytes)

    for index, target in zip(range(len(vm.disks)), job.targets, strict=True):
        if index and not job.is_last:
            vm = await _check(host, job)  # a shutdown in the meantime has deactivated the volumes
        disk = vm.disks[index]
        try:
            copied_bytes += await copy_disk(host, disk, target, is_exact=job.is_last, limit=limit, on_compared=count)
        except Invalid:
            await _check(host, job)  # a source that was deleted, resized or started is the better explanation
            raise
        if job.clears_rest:
            await clear_rest(target, disk.size_bytes)
    return CopyResult(copied_bytes)


async def _check(host: SourceHost, job: CopyRemote) -> SourceVm:
    """Describe the source, which must still be the expected one. Its disks may have moved to other storage."""
    vm = await DESCRIBE[job.source.address.platform](host, job.source.address.path, job.disks)
    if vm.identity != job.expected.identity:
        raise _changed(phrase("the source was replaced by another VM or disk during the import"))
    if (now := _layout(vm)) != (before := _layout(job.expected)):
        raise _changed(phrase("the disks of the source were {before}, and are now {now}", before=before, now=now))
    if job.is_last and vm.is_running:
        hint = phrase(
            "shut the source down from inside the guest, and finish the import again; if the source is "
            "hibernated, resume it first"
        )
        if vm.platform == "physical":
            hint = phrase("boot a rescue system, mount none of the disks there, and finish the import again")
        raise Conflict("import-source-running", phrase("the source {name} is not shut down", name=vm.name), hint=hint)
    return vm


async def _watch(host: SourceHost, job: CopyRemote) -> None:
    """Notice a start early, and also on storage that does not show writes."""
    while True:
        await asyncio.sleep(_WATCH_INTERVAL_S)
        await _check(host, job)


async def _stamps(host: SourceHost, vm: SourceVm) -> list[tuple[str, str]]:
    return [(disk.path, await write_stamp(host, disk.path)) for disk in vm.disks]


def _layout(vm: SourceVm) -> str:
    return ", ".join(f"{disk.name} ({disk.size_bytes} B)" for disk in vm.disks)


def _changed(what: Message) -> Conflict:
    return Conflict("import-source-changed", what, hint=phrase("start a new import"))
