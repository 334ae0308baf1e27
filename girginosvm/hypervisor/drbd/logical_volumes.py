"""Extends the logical volumes below replicated disks, so that an extension can be undone.

DRBD looks for its metadata at the end of a volume, and moves it to a new end only when the disk is enlarged. If the
host goes down in between, the volume would look new. So each former end is first recorded in a tag of the volume.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.storage import lvm, lvm_growth

_END_TAG: Final = "girginosvm-end-"


async def extend(path: str, size_bytes: int) -> None:
    """Extend a volume with zeros to at least this size. In a volume group that takes as long as writing them."""
    volume = await lvm.find_volume(path)
    if volume is None:
        raise HostError("volume-lost", f"cannot enlarge the disk {path}: it does not exist on this node")
    if volume.size_bytes < size_bytes:
        lvm.require_ours(volume)
        await lvm.add_tag(path, f"{_END_TAG}{volume.size_bytes}")
        await lvm_growth.grow(path, size_bytes)


async def former_ends(path: str) -> list[int]:
    """Return the smaller sizes from which a volume was extended, the largest first."""
    volume = await lvm.find_volume(path)
    if volume is None or not volume.is_ours:
        return []
    ends = (int(tag.removeprefix(_END_TAG)) for tag in volume.lv_tags.split(",") if tag.startswith(_END_TAG))
    return sorted((end for end in ends if end < volume.size_bytes), reverse=True)
