"""Lets a migration or a deletion wait until the old guest of a VM that was taken over has lost its network."""

from __future__ import annotations

import asyncio

from girginosvm.features.context import NodeContext


async def wait_for_old_guest(context: NodeContext, vm: str) -> None:
    """Return when no other host can have a lease for the addresses of a VM, so that they may go to a third one.

    It waits for the end of the last grant, and not for the interfaces to open, which a broken DRBD can prevent.
    """
    lease = (await context.host.leases.observe()).get(vm)
    if lease is None or lease.spec is None or not lease.spec.closed:
        return
    boot_wait_ms = max(lease.spec.wait_ms, context.settings.stale_after * 1000)
    await asyncio.sleep(lease.granted_left_ms(context.clock.monotonic_ms(), boot_wait_ms) / 1000)
