"""Says what this node sees of the VMs that are prepared on shared pools, without a question to the storage."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.leases import ObservedLease
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection.fence import ObservedFence
from girginosvm.features.replication.shared_disks.plan import Part, as_fence
from girginosvm.features.replication.shared_disks.records import awaited_clients
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.storage.shared_pool.last_probes import last_probes

_FENCE_WAIT_MS: Final = 10_000
_CHECK_INTERVAL_S: Final = 0.05


@once_per_agent
def own_parts(context: NodeContext) -> list[Part]:
    """Return the parts that this node had in the last round of its reconciler, which keeps the list up to date."""
    return []


async def observe_fences(context: NodeContext) -> dict[str, ObservedFence]:
    """Return what this node sees of each prepared VM. Two nodes count as connected while leases pass between them."""
    parts, probes = own_parts(context), last_probes(context)
    leases, now_ms = await context.host.leases.observe() if parts else {}, context.clock.monotonic_ms()
    observed = {}
    for part in parts:
        lease = leases.get(part.vm, ObservedLease())
        observed[part.vm] = msgspec.structs.replace(
            as_fence(part, lease),
            disk="up-to-date" if probes.has_asked(part.pools) and not probes.problem(part.pools) else "missing",
            is_connected=lease.is_fresh(now_ms) if part.has_vm else lease.is_granted(now_ms),
        )
    return observed


async def wait_for_fence(context: NodeContext, vm: str) -> None:
    """Return when no former client can write to the disks of a VM. Raises HostError if that takes too long."""
    deadline_ms = context.clock.monotonic_ms() + _FENCE_WAIT_MS
    while clients := await context.read(partial(awaited_clients, vm=vm)):
        if context.clock.monotonic_ms() >= deadline_ms:
            why = clients[0].problem or phrase("{path} does not answer", path=clients[0].path)
            raise HostError("disk-not-fenced", phrase("a former client of its disks is not fenced yet: {why}", why=why))
        await asyncio.sleep(_CHECK_INTERVAL_S)
