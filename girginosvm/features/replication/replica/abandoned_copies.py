"""Ends the replication of copies that a host still has from before it joined the cluster.

DRBD refuses that while an old guest has the disks open. Its VM runs on another node, so its interfaces stay closed
until then. Afterwards the lease has to go, or it would close them for a VM that comes to this node.
"""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.features.replication.replica.service import has_copy
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue

_RETRY_S: Final = 5.0


async def abandon_copy(context: NodeContext, vm: str) -> None:
    """Take a copy down, and then remove its lease. If that raises HostError, the reconciler completes it later."""
    lease = (await context.host.leases.observe()).get(vm)
    if lease is not None and lease.spec is not None:
        await context.host.leases.ensure(msgspec.structs.replace(lease.spec, role="none", closed=True, abandoned=True))
    await _remove(context, vm)


async def _remove(context: NodeContext, vm: str) -> None:
    await context.host.replicas.remove(vm)
    await context.host.leases.remove(vm)


class AbandonedCopyReconciler:
    """Goes by the mark in the lease. A missing row alone proves nothing: the database may be older than the host."""

    name = "abandoned-copies"
    watched_tables = ()
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while an abandoned copy is left."""
        context = self._context
        leases = await context.host.leases.observe()
        abandoned = [vm for vm, lease in leases.items() if lease.spec and lease.spec.abandoned]
        for vm in abandoned:
            with queue.isolate(f"VM {vm}"):
                await self._remove_unless_used(vm)
        return _RETRY_S if abandoned else None

    async def _remove_unless_used(self, vm: str) -> None:
        context = self._context
        if await context.read(partial(has_copy, vm=vm, node=context.node)):  # a new one, which takes the lease over
            return
        try:
            await _remove(context, vm)
        except HostError as error:
            if error.code != "replica-in-use":
                raise
