"""Installs virtio drivers in a copied guest, completely or not at all.

virt-v2v writes to an overlay of each disk. Its success is recorded, and only then the overlays are written to the
disks. That can be repeated after a crash. Time and space depend on the changes, not on the size of the disks.
"""

from __future__ import annotations

import contextlib
from pathlib import Path

import msgspec

from girginosvm.core.converter.file_jobs import DriverResult, InstallDrivers
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.converter import virt_v2v
from girginosvm.hypervisor.converter.disk_server import flushing, serve, share, write_error
from girginosvm.hypervisor.sandbox import descriptor_path, lend
from girginosvm.hypervisor.storage import qemu_img, qemu_nbd


async def install(job: InstallDrivers) -> DriverResult:
    """See ``InstallDrivers``."""
    scratch = Path(job.scratch)
    record = scratch / "drivers.json"
    overlays = {scratch / f"overlay{number}.qcow2": target for number, target in enumerate(job.targets)}
    try:
        result = msgspec.json.decode(record.read_bytes(), type=DriverResult)
    except FileNotFoundError, msgspec.MsgspecError:  # one that is cut off was not acted on
        try:
            result = await _convert(job, overlays)
        except (HostError, Invalid, OSError) as error:
            result = virt_v2v.failure(error)
        if result.reason:
            for overlay in overlays:
                overlay.unlink(missing_ok=True)
            return result
        write_file(record, msgspec.json.encode(result))
    for path in (record, scratch, scratch.parent):
        fsync_path(path)
    for overlay, target in overlays.items():
        await commit(overlay, target)
    return result


async def _convert(job: InstallDrivers, overlays: dict[Path, TargetDisk]) -> DriverResult:
    if (program := virt_v2v.find_program()) is None:
        return DriverResult(reason=phrase("the package virt-v2v is not installed on the node"))
    async with contextlib.AsyncExitStack() as opened:
        descriptors = []
        for overlay, target in overlays.items():
            socket = await opened.enter_async_context(serve(target, is_writable=False))
            overlay.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            overlay.unlink(missing_ok=True)
            descriptors.append(opened.enter_context(lend(overlay, create=True)))
            # This version ignores that virt-v2v trims all free space. Writing those zeros would fill a thin pool.
            options = ("-f", "qcow2", "-o", "compat=0.10", "-F", "raw", "-b", qemu_nbd.uri(socket))
            await qemu_img.change_disk("create", *options, str(overlay))
        result = await virt_v2v.convert(
            program, descriptors, Path(job.scratch), is_uefi=job.vm.firmware == "uefi", uses_kvm=job.uses_kvm
        )
        for overlay in () if result.reason else overlays:
            await qemu_img.check(overlay)
            fsync_path(overlay)
        return result


async def commit(overlay: Path, target: TargetDisk) -> None:
    """Write an overlay to its disk, which can be repeated. The overlay is as untrusted as its writer."""
    share(overlay, 0o660)
    with overlay.open("rb") as file, flushing(target):
        async with serve(target, is_writable=True) as socket:
            to_this_server = ("rebase", "-u", "-F", "raw", "-b", qemu_nbd.uri(socket))
            image = ("-t", "writeback", "-f", "qcow2", descriptor_path(file.fileno()))
            for command in (to_this_server, ("commit", "-d")):
                if (result := await qemu_img.run_for_import(*command, *image, source=file.fileno())).code:
                    raise write_error(target, result)
