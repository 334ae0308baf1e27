"""Removes each lease of this host for which the database has no part of this node.

A host that boots with an old database sets up the leases of parts that it had already given up, and a host that has
joined may still have those of its former cluster. Such a lease would close the interfaces of a VM that comes here. The
leases that have a part belong to the reconciler of their kind of storage.
"""

from __future__ import annotations

from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.leases import LeaseSpec
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.replication.protection.service import ALL_NODES, NODE_TABLES
from girginosvm.features.replication.protection.step_executor import remove_lease
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_RETRY_S: Final = 2.0
_CHECK_INTERVAL_MS: Final = 30_000
_IS_OWN_GUEST: Final = """SELECT 1 FROM vm WHERE id = ?1 AND node = ?2
  AND NOT EXISTS (SELECT 1 FROM vm_leftover WHERE vm = ?1 AND node = ?2)"""


async def abandon_copy(context: NodeContext, vm: str) -> None:
    """Take a copy down, and then remove its lease. If that raises HostError, ``LeaseReconciler`` completes it."""
    lease = (await context.host.leases.observe()).get(vm)
    if lease is not None and lease.spec is not None:
        await context.host.leases.ensure(msgspec.structs.replace(lease.spec, role="none", closed=True, abandoned=True))
    await context.host.replicas.remove(vm)
    await context.host.leases.remove(vm)


class LeaseReconciler:
    """Asks the host when a part has ended, and otherwise every 30 s, so that it takes no time from a failover."""

    name = "leases"
    watched_tables = NODE_TABLES
    resync_s = _CHECK_INTERVAL_MS / 1000

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._parts: frozenset[str] = frozenset()
        self._next_check_ms = 0

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next look at the host."""
        context, before = self._context, self._parts
        parts = self._parts = await context.read(self._load_parts)
        now_ms = context.clock.monotonic_ms()
        if before - parts or now_ms >= self._next_check_ms:
            leases = await context.host.leases.observe()
            obsolete = [lease.spec for vm, lease in leases.items() if lease.spec and vm not in parts]
            for spec in obsolete:
                queue.keep_running(spec.vm, partial(self._remove, spec))
            # A step that was planned for a part that has just ended may still be setting its lease up.
            self._next_check_ms = now_ms + (int(_RETRY_S * 1000) if obsolete or before - parts else _CHECK_INTERVAL_MS)
        return (self._next_check_ms - now_ms) / 1000

    def _load_parts(self, reader: Reader) -> frozenset[str]:
        """After a restore of the center, a standby node keeps granting until the host of the VM has joined, too."""
        sql = f"SELECT vm FROM {ALL_NODES} WHERE node = ?1 UNION SELECT vm FROM waiting_copy WHERE node = ?1 ORDER BY 1"
        return frozenset(reader.column(sql, (self._context.node,)))

    async def _remove(self, spec: LeaseSpec) -> None:
        """The removal opens the interfaces, so it waits while this host may have a guest of a VM that is elsewhere."""
        context, vm = self._context, spec.vm
        if not await context.has_leader():  # the next round is sooner than the queue's growing pause
            return
        domains = await context.host.domains.observe((vm,))
        may_have_guest = any(domain.power not in (PowerState.STOPPED, PowerState.CRASHED) for domain in domains)

        def is_due(reader: Reader) -> bool:
            has_old_guest = may_have_guest and not reader.one(_IS_OWN_GUEST, (vm, context.node))
            return vm not in self._load_parts(reader) and not has_old_guest

        if not await context.read(is_due) or (spec.abandoned and not await self._take_copy_down(vm)):
            return
        if await read_after_own_entry(context, is_due):
            await remove_lease(context, vm)
            context.log.info("lease.removed", vm=vm)
            for reconciler in ("replica", "shared_disks"):  # the VM may have been prepared meanwhile
                context.trigger(reconciler)

    async def _take_copy_down(self, vm: str) -> bool:
        """End a replication from before this host has joined. Returns false while a program has the disks open."""
        try:
            await self._context.host.replicas.remove(vm)
        except HostError as error:
            if error.code != "replica-in-use":
                raise
            return False
        return True
