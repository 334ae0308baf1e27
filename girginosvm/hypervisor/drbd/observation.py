"""Describes the DRBD resources of this host, and follows their changes."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.drbd import kernel_module, status
from girginosvm.hypervisor.drbd.resources import Applied, Resources
from girginosvm.hypervisor.process import read_lines

_RETRY_S: Final = 2.0


async def describe_all(resources: Resources) -> tuple[ObservedReplica, ...]:
    """Return the state of each resource that this driver has set up, in order of VM."""
    before = resources.renewals.copy()
    found = await resources.status()
    renewed = {vm for vm, count in resources.renewals.items() if count % 2 or count != before[vm]}
    ours = ((vm, resources.applied(vm)) for vm in sorted(found))
    replicas = (_describe(resources, applied, found[vm]) for vm, applied in ours if applied is not None)
    # A connection that is dropped only to be made again has not given up.
    return tuple(replica.with_pending_connections() if replica.vm in renewed else replica for replica in replicas)


def _describe(resources: Resources, applied: Applied, resource: status.ResourceStatus) -> ObservedReplica:
    """Add to the state of a resource what DRBD does not remember."""
    vm = applied.spec.vm
    replica, marker = (
        status.describe(applied.spec, resource, fencing=resources.has_fencing(vm)),
        resources.path(vm, "connected"),
    )
    if replica.is_compared and not path_checks.exists(marker):
        marker.touch(mode=0o600)
    discards = resources.path(vm, "discards")
    has_compared_disks = not {"missing", "unknown"} & {replica.disk, replica.peer_disk}
    if replica.primary or has_compared_disks or not replica.peers:
        discards.unlink(missing_ok=True)
    return msgspec.structs.replace(
        replica,
        has_failed=applied.complete and replica.disk == "missing",
        was_connected=path_checks.exists(marker),
        discards=path_checks.exists(discards),
    )


async def events(resources: Resources) -> AsyncIterator[str]:
    """Yield the name of each resource that changes, or an empty text for all. It waits for the kernel module."""
    yield ""
    while True:
        if kernel_module.loaded_version():
            with contextlib.suppress(HostError):
                async for line in read_lines("drbdsetup", "events2"):
                    event, kind, fields = status.parse_line(line)
                    if event == "exists" and kind == "-":  # the end of what was there before
                        yield ""
                    elif event != "exists" and path_checks.exists(resources.path(fields.get("name", "-"), "json")):
                        yield fields["name"]
        await asyncio.sleep(_RETRY_S)
