"""Declares the new disks of a DRBD resource equal, enlarges its disks, and compares their copies."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.hypervisor.drbd import backing, kernel_module, status, volumes
from girginosvm.hypervisor.drbd.resources import Resources, check, get_disk
from girginosvm.hypervisor.process import run

_COMPARISON_POLL_S: Final = 0.5


async def skip_first_sync(resources: Resources, vm: str) -> None:
    """Declare the new copies of all disks equal."""
    spec, resource = await resources.require(vm)
    replica = status.describe(spec, resource)
    if all(disk == "up-to-date" for disk in (replica.disk, *(peer.disk for peer in replica.peers))):
        return
    if any(state != "inconsistent" for state in (replica.disk, *(peer.disk for peer in replica.peers))):
        raise HostError("replica-refused", f"the copies of {vm} are not all connected and new")
    for disk in spec.disks:
        check(spec, await resources.drbdadm(vm, "new-current-uuid", "--clear-bitmap", f"{vm}/{disk.number}"))


async def activate_disk(resources: Resources, vm: str, number: int) -> bool:
    """Declare the copies of an added disk equal. Returns whether a guest can use it."""
    spec, resource = await resources.require(vm)
    if get_disk(spec, number).is_spare and resource.states_of_copies(number) == {"inconsistent"}:
        check(spec, await resources.drbdadm(vm, "new-current-uuid", "--clear-bitmap", f"{vm}/{number}"))
        spec, resource = await resources.require(vm)
    if resource.states_of_copies(number) != {"up-to-date"}:
        return False
    if status.describe(spec, resource).primary and kernel_module.loaded_version() < 9:
        check(spec, await run("drbdsetup", "primary", str(get_disk(spec, number).minor)))
    return True


async def make_room(resources: Resources, vm: str, number: int, size_bytes: int) -> None:
    """Enlarge a volume. DRBD moves its metadata to the new end when the primary asks for the size."""
    spec, _ = await resources.require(vm)
    disk = msgspec.structs.replace(get_disk(spec, number), size_bytes=size_bytes)
    async with resources.extensions[vm]:
        await backing.extend(disk)


async def grow(resources: Resources, vm: str, number: int, size_bytes: int) -> bool:
    """Enlarge a disk, and return whether it has the size.

    The new part of a volume has only zeros, and the former metadata at its beginning.
    """
    spec, resource = await resources.require(vm)
    if not _can_grow(spec, resource, number, size_bytes):
        return resource.size_bytes(number) >= size_bytes
    await make_room(resources, vm, number, size_bytes)  # outside of the lock, since it can take long
    async with resources.resizes[vm]:
        spec, resource = await resources.require(vm)
        disk, old_bytes = get_disk(spec, number), resource.size_bytes(number)
        if _can_grow(spec, resource, number, size_bytes):
            # It fails, or has no effect, if the other host has no room.
            await run("drbdsetup", "resize", str(disk.minor), f"--size={-(-size_bytes // 1024)}K", "--assume-clean")
            _, resource = await resources.require(vm)
    if 0 < old_bytes < resource.size_bytes(number):
        await volumes.erase_former_metadata(disk, old_bytes, resource.size_bytes(number))
    return resource.size_bytes(number) >= size_bytes


def _can_grow(spec: ReplicaSpec, resource: status.ResourceStatus, number: int, size_bytes: int) -> bool:
    replica = status.describe(spec, resource)
    return resource.size_bytes(get_disk(spec, number).number) < size_bytes and replica.primary and replica.is_in_sync


async def compare(resources: Resources, vm: str, number: int, start_bytes: int, end_bytes: int) -> int:
    """Compare a range of both copies, and return the number of bytes that differ."""
    spec, _ = await _wait_for_comparison(resources, vm, number)  # one that an earlier process or a user has begun
    sectors = (f"--start={start_bytes // 512}", f"--stop={end_bytes // 512}")
    target = [str(get_disk(spec, number).minor)]
    if kernel_module.loaded_version() >= 9:
        target = [vm, next(str(node.number) for node in spec.nodes if node.id != spec.node), str(number)]
    check(spec, await run("drbdsetup", "verify", *target, *sectors))  # drbdadm passes no range on
    return status.describe(*await _wait_for_comparison(resources, vm, number)).peers[0].out_of_sync_bytes


async def _wait_for_comparison(resources: Resources, vm: str, number: int) -> tuple[ReplicaSpec, status.ResourceStatus]:
    while True:
        spec, resource = await resources.require(vm)
        if not status.describe(spec, resource).is_in_sync:
            raise HostError("replica-not-ready", f"the copies of {vm} are not connected and up to date")
        if not resource.is_being_compared(number):
            return spec, resource
        await asyncio.sleep(_COMPARISON_POLL_S)
