"""Changes single volumes of a DRBD resource that is in use, and leaves its connection and its other volumes alone."""

from __future__ import annotations

import asyncio
import contextlib
import glob
import os
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.drbd import backing
from girginosvm.hypervisor.drbd.resources import check
from girginosvm.hypervisor.drbd.status import ResourceStatus
from girginosvm.hypervisor.process import run, run_checked

_EXTENT_BYTES: Final = 4 * MIB  # by default, LVM rounds a volume up to a multiple of this
_NOT_CONSISTENT: Final = "::::0:0"  # keeps the four generations, and clears the flags "consistent" and "up to date"


async def fit(disk: ReplicaDisk, resource: ResourceStatus | None) -> ReplicaDisk:
    """Return a disk with the size for DRBD's configuration, where 0 means that there is none.

    A host can fail in the middle of an enlargement, and its database can be old. DRBD attaches no volume with a size
    that does not fit into it, or that is below its last one.
    """
    if resource is not None and resource.is_attached(disk.number):
        # A secondary cannot rely on its present size, since the primary may enlarge the disk at any moment.
        present_bytes, is_primary = resource.size_bytes(disk.number), resource.resource.get("role") == "Primary"
        size_bytes = present_bytes if is_primary and present_bytes else max(disk.size_bytes, present_bytes)
        return msgspec.structs.replace(disk, size_bytes=size_bytes)
    device = await backing.attach(disk)
    await backing.find_end(disk)
    last_bytes, volume_bytes = await asyncio.to_thread(backing.read_sizes, device)
    if 0 < last_bytes < disk.size_bytes and volume_bytes < backing_bytes(disk.size_bytes):
        return msgspec.structs.replace(disk, size_bytes=0)
    return msgspec.structs.replace(disk, size_bytes=max(disk.size_bytes, last_bytes))


async def mark_as_behind(spec: ReplicaSpec, disk: ReplicaDisk, device: str) -> None:
    """Mark a detached volume of DRBD 9 as inconsistent, so that it gets the blocks that the other host has noted.

    DRBD 9.3.3 can begin no new generation for the writes of a primary that has connected without a disk. It would then
    take both copies for equal. ``drbdmeta invalidate`` would copy, and so allocate, all blocks.
    """
    other = next(node for node in spec.nodes if node.id != spec.node)
    metadata = (f"--node-id={other.number}", str(disk.minor), "v09", device, "internal")
    check(spec, await run("drbdmeta", "--force", *metadata, "set-gi", _NOT_CONSISTENT))


async def erase_former_metadata(disk: ReplicaDisk, old_bytes: int, new_bytes: int) -> None:
    """Write zeros to the beginning of the part that a disk has just gained, before its guest learns of that part.

    Each host had its own metadata there, so a comparison would find the copies different. A failure does no other harm.
    """
    count = min(new_bytes, backing_bytes(old_bytes) + _EXTENT_BYTES) - old_bytes
    source = ("if=/dev/zero", "iflag=count_bytes", f"count={count}", "bs=1M")
    target = (f"of=/dev/drbd{disk.minor}", "oflag=direct,seek_bytes", f"seek={old_bytes}", "conv=nocreat,notrunc")
    with contextlib.suppress(HostError):
        await run_checked("dd", *source, *target, ends_with_us=True)


async def drop(disk: ReplicaDisk, resource: ResourceStatus | None, version: int) -> None:
    """Take a volume out of its resource. Raises HostError ``replica-in-use`` while a program has it open."""
    fields, minor = resource.disks.get(disk.number) if resource else None, str(disk.minor)
    if fields is not None:
        if version < 9:  # each volume has a role of its own
            is_open = bool((await run("drbdsetup", "secondary", minor)).code)
        else:  # it would delete a device that is open, and only newer programs show that
            is_open = fields.get("open") == "yes" or await asyncio.to_thread(_is_open, f"/dev/drbd{minor}")
        if is_open:
            raise HostError("replica-in-use", f"a program has /dev/drbd{minor} open")
        # A primary of DRBD 9 does not give up the last copy of a volume by itself.
        if (await run("drbdsetup", "detach", minor)).code:
            await run_checked("drbdsetup", "detach", minor, "--force")
        await run_checked("drbdsetup", "del-minor", minor)
    await backing.detach(disk)


def _is_open(device: str) -> bool:
    for link in glob.iglob("/proc/[0-9]*/fd/*"):
        with contextlib.suppress(OSError):  # it was closed meanwhile
            if os.readlink(link) == device:
                return True
    return False
