"""Brings a DRBD resource up, changes it to a new specification, and takes it down."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaSpec
from girginosvm.hypervisor.drbd import backing, connections, kernel_module, net_options, status, volumes
from girginosvm.hypervisor.drbd.resources import Applied, Resources, check
from girginosvm.hypervisor.process import run

_VERSION_WITH_SLOTS: Final = 9  # its metadata keeps a place for each copy, which a new one can use only when it is free
_COPIES_OF_METADATA: Final = 3  # as in ``backing_bytes``


async def ensure(resources: Resources, spec: ReplicaSpec) -> None:
    """Bring a resource up, or change it."""
    version = await kernel_module.load()
    applied, resource = resources.applied(spec.vm), (await resources.status()).get(spec.vm)
    if resource is None:
        resources.path(spec.vm, "fencing").unlink(missing_ok=True)
    if applied is not None and (gone := _disks_missing_in(spec, applied.spec)):
        applied = await _drop_disks(resources, applied, gone, resource, version)
        resource = (await resources.status()).get(spec.vm)
    attaches = resource is None or status.describe(spec, resource).disk == "missing"
    if attaches:
        resources.path(spec.vm, "connected").unlink(missing_ok=True)
    if applied is not None and resource is not None:
        await _drop_peers(resources, applied.spec, spec, version)
    if applied is None or not applied.complete or attaches:
        await _bring_up(resources, spec, version)
    elif applied.spec != spec:
        # adjust(8) would connect copies that have given up, so it runs only if it has to.
        if _without_sizes(applied.spec) == _without_sizes(spec):
            await resources.write_config(spec, version, fencing=resources.has_fencing(spec.vm))
            resources.write(spec, complete=True)
        else:
            await _bring_up(resources, spec, version)


async def _drop_disks(
    resources: Resources,
    applied: Applied,
    gone: list[ReplicaDisk],
    resource: status.ResourceStatus | None,
    version: int,
) -> Applied:
    """Take disks out of a resource, and return what is left of it."""
    for disk in gone:
        await volumes.drop(disk, resource, version)
    spec = msgspec.structs.replace(applied.spec, disks=tuple(d for d in applied.spec.disks if d not in gone))
    if applied.complete:
        await resources.write_config(spec, version, fencing=resources.has_fencing(spec.vm))
    resources.write(spec, complete=applied.complete)
    return Applied(spec, applied.complete)


async def _drop_peers(resources: Resources, old: ReplicaSpec, new: ReplicaSpec, version: int) -> None:
    """Free the place of each host that no longer has a copy, before another host gets its number.

    The commands fail if that was done before.
    """
    remaining = {node.id for node in new.nodes}
    for node in old.nodes if version >= _VERSION_WITH_SLOTS else ():
        if node.id not in remaining and node.id != old.node:
            await run("drbdsetup", "del-peer", new.vm, str(node.number))
            await run("drbdsetup", "forget-peer", new.vm, str(node.number))


async def _bring_up(resources: Resources, spec: ReplicaSpec, version: int) -> None:
    """Bring the resource from any state to ``spec``, without a larger size."""
    async with resources.resizes[spec.vm]:
        await _adjust(resources, spec, version)


async def _adjust(resources: Resources, spec: ReplicaSpec, version: int) -> None:
    resources.write(spec, complete=False)
    resource = (await resources.status()).get(spec.vm)
    fitted = msgspec.structs.replace(spec, disks=tuple([await volumes.fit(disk, resource) for disk in spec.disks]))
    devices = await resources.write_config(fitted, version, fencing=resources.has_fencing(spec.vm))
    for disk in spec.disks:
        is_attached = resource is not None and resource.is_attached(disk.number)
        if not is_attached and await backing.is_new(disk, devices[disk.number]):
            peers = [f"--max-peers={_COPIES_OF_METADATA}"] if version >= 9 else []
            check(spec, await resources.drbdadm(spec.vm, "create-md", *peers, f"{spec.vm}/{disk.number}"))
        elif version >= 9 and resource is not None and resource.is_served_by_peer(disk.number):
            await volumes.mark_as_behind(spec, disk, devices[disk.number])
    if version < 9 and resource is not None and resource.connections:
        result = await net_options.adjust(resources, spec)
    else:
        result = await resources.drbdadm(spec.vm, "adjust", spec.vm)
    # DRBD 8.4 does all the rest for a copy that is alone, and then reports that.
    if len(spec.nodes) > 1 or "without knowing my peer" not in result.err:
        check(spec, result)
    if version >= 9 and resource is not None:
        await connections.offer_attached_copy(resources, spec.vm)
    resources.write(spec, complete=True)


async def remove(resources: Resources, vm: str) -> None:
    """Take a resource down, and delete its files. Its volumes stay."""
    applied = resources.applied(vm)
    if applied is None:
        return
    if vm in await resources.status():
        check(applied.spec, await run("drbdsetup", "down", vm))
    await _detach(applied.spec.disks)
    resources.owed_connections.discard(vm)
    resources.renewals.pop(vm, None)
    resources.resizes.pop(vm, None)
    resources.extensions.pop(vm, None)
    for suffix in ("conf", "res", "fencing", "connected", "discards", "json"):  # the last is needed to repeat this
        resources.path(vm, suffix).unlink(missing_ok=True)


async def _detach(disks: Iterable[ReplicaDisk]) -> None:
    """Remove the loop devices. A volume loses the room for an enlargement that has not happened."""
    for disk in disks:
        with contextlib.suppress(HostError):  # its disk may have failed
            await backing.find_end(disk)
        await backing.detach(disk)


def _disks_missing_in(new: ReplicaSpec, old: ReplicaSpec) -> list[ReplicaDisk]:
    kept = {disk.backing for disk in new.disks}
    return [disk for disk in old.disks if disk.backing not in kept]


def _without_sizes(spec: ReplicaSpec) -> ReplicaSpec:
    """Return what DRBD has to be told of a specification."""
    disks = tuple(ReplicaDisk(d.number, d.minor, d.backing, 0) for d in sorted(spec.disks, key=lambda d: d.number))
    return msgspec.structs.replace(spec, disks=disks)
