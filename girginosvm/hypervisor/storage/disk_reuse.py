"""Prepares a disk that no guest has open for another use: copies it, or deletes the snapshots inside it."""

from __future__ import annotations

import asyncio

from girginosvm.core.host.host_types import DiskSpec
from girginosvm.hypervisor.storage import qemu_img


async def copy(source: DiskSpec, target: DiskSpec, size_bytes: int) -> None:
    """Copy the first ``size_bytes`` of a disk to one that reads as zeros, and flush it.

    The raw driver on top cuts off what follows, such as the metadata of DRBD. qemu-img opens the source read-only, and
    fails if a QEMU has it open for writing.
    """
    node = await asyncio.to_thread(qemu_img.node_options, source.path)
    below = ",".join(f"file.file.{name}={value.replace(',', ',,')}" for name, value in node.items())
    conversion = qemu_img.Conversion(
        source=qemu_img.ImageOptions(f"driver=raw,size={size_bytes},file.driver={source.format},{below}"),
        target=qemu_img.disk_image(target.path, target.format),
        into="zeros",
        cache="writeback",
        output="progress",  # it shows that the copy has not stalled
    )
    await qemu_img.change_disk(*conversion.arguments())


async def remove_snapshots(path: str) -> None:
    """Delete all snapshots inside a qcow2 file."""
    for snapshot in await qemu_img.list_snapshots(path):
        await qemu_img.change_disk("snapshot", "-d", snapshot, *qemu_img.qcow2_options(path))
