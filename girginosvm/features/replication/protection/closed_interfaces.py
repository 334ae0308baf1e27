"""Lets work wait for the closed interfaces of a VM: until its old guest has lost its network, or until they open."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.host.leases import ObservedLease
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.shared_disks.service import awaited_grantor
from girginosvm.features.shared.context import NodeContext

_GRANTOR_CHECK_MS: Final = 500
# A guest that has migrated is paused while its interfaces open. After this time it continues without them.
_OPENING_LIMIT_MS: Final = 1000
_OPENING_CHECK_S: Final = 0.002


async def wait_for_opening(context: NodeContext, vm: str) -> None:
    """Return when the interfaces of a VM that has just migrated here are open, so that its first frames pass."""
    deadline_ms = context.clock.monotonic_ms() + _OPENING_LIMIT_MS
    while context.clock.monotonic_ms() < deadline_ms:
        spec = (await context.host.leases.observe()).get(vm, ObservedLease()).spec
        if spec is None or not spec.closed:
            return
        await asyncio.sleep(_OPENING_CHECK_S)


async def wait_for_old_guest(context: NodeContext, vm: str) -> None:
    """Return when no other host can have a lease for the addresses of a VM, so that they may go to a third one.

    It waits for the end of the last grant, and not for the interfaces to open, which a broken storage can prevent.
    """
    while (left_ms := await _granted_left_ms(context, vm)) > 0:  # noqa: ASYNC110 - the guard may still be granting
        await asyncio.sleep(left_ms / 1000)


async def _granted_left_ms(context: NodeContext, vm: str) -> int:
    lease = (await context.host.leases.observe()).get(vm, ObservedLease())
    # After a boot there is no lease until the storage is up.
    may_have_granted = lease.spec.closed if lease.spec else await context.read(partial(fences.can_fail_over, vm=vm))
    if not may_have_granted:
        return 0
    if await context.read(lambda reader: reader.value("SELECT node FROM vm WHERE id = ?", (vm,))) != context.node:
        return 0  # the work is obsolete, and the grants of a standby node never end
    if await context.read(partial(awaited_grantor, vm=vm)):
        return _GRANTOR_CHECK_MS
    boot_wait_ms = (await context.read(load_policy)).stale_after_s * 1000
    return lease.granted_left_ms(context.clock.monotonic_ms(), boot_wait_ms)
