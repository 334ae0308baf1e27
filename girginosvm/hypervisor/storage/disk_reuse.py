"""Prepares a disk that no guest has open for another use: copies it, or deletes the snapshots inside it."""

from __future__ import annotations

import asyncio
from pathlib import Path

from girginosvm.core.host.host_types import DiskSpec
from girginosvm.hypervisor.storage import qemu_img


async def copy(source: DiskSpec, target: DiskSpec, size_bytes: int) -> None:
    """Copy the first ``size_bytes`` of a disk to one that reads as zeros, and flush it.

    The raw driver on top cuts off what follows, such as the metadata of DRBD. qemu-img opens the source read-only, and
    fails if a QEMU has it open for writing.
    """
    protocol = "host_device" if await asyncio.to_thread(Path(source.path).is_block_device) else "file"
    options = (
        f"driver=raw,size={size_bytes},file.driver={source.format},"
        f"file.file.driver={protocol},file.file.filename={source.path.replace(',', ',,')}"
    )
    # The progress (-p) shows that the copy has not stalled.
    flags = ("-p", "-n", "--target-is-zero", "-t", "writeback", "-O", target.format)
    await qemu_img.change_disk("convert", *flags, "--image-opts", options, target.path)


async def remove_snapshots(path: str) -> None:
    """Delete all snapshots inside a qcow2 file."""
    for snapshot in await qemu_img.list_snapshots(path):
        await qemu_img.change_disk("snapshot", "-d", snapshot, *qemu_img.qcow2_options(path))
