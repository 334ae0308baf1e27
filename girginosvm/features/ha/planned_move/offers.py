"""Offers the protected VMs that this host cannot serve to their standby nodes, while it has no leader.

Without a leader a node can neither report a loss nor ask for a migration. With a replication network its guard still
renews the leases, so the standby node would take it for healthy. The guard therefore carries the offer, and the standby
node takes the VM over if it can (``features/ha/failover/reconciler.py``). An offer that nobody takes has no effect.
"""

from __future__ import annotations

import contextlib
from collections.abc import Collection
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.guests.pauses import is_harmless
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.hung_domains import is_hung
from girginosvm.features.ha.planned_move.losses import protected_bridges
from girginosvm.features.shared.context import NodeContext

# The standby node waits another 10 s, so a VM moves about as late as it would with a leader.
_WAITS_MS: Final = {"uplink": 0, "guest": 20_000}


class Offers:
    """Measures for how long each VM has lacked its uplink or its guest."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._since_ms: dict[tuple[str, str], int] = {}  # by the ID of the VM, and what it lacks
        self._offered: set[str] = set()

    async def renew(self, lost_bridges: Collection[str], *, has_leader: bool) -> None:
        """Make and withdraw offers. An offer expires unless this is called every few seconds."""
        context = self._context
        lacks = [] if has_leader else await self._find_lacks(lost_bridges)
        now_ms = context.clock.monotonic_ms()
        self._since_ms = {lack: self._since_ms.get(lack, now_ms) for lack in lacks}
        due = {vm: what for (vm, what), since_ms in self._since_ms.items() if now_ms - since_ms >= _WAITS_MS[what]}
        if due or self._offered:
            await context.host.leases.offer(sorted(due), now_ms)
        for vm in sorted(due.keys() - self._offered):
            context.log.warning("ha.offered", vm=vm, detail=f"it has no {due[vm]} here, and this node has no leader")
        self._offered = set(due)

    async def _find_lacks(self, lost_bridges: Collection[str]) -> list[tuple[str, str]]:
        context = self._context
        bridges = await context.read(partial(protected_bridges, node=context.node))
        lacks = [(vm, "uplink") for vm, used in bridges.items() if not used.isdisjoint(lost_bridges)]
        with contextlib.suppress(HostError):  # guests run on without libvirt
            domains = {domain.id: domain for domain in await context.host.domains.observe()} if bridges else {}
            lacks += [(vm, "guest") for vm in bridges if _has_failed(domains.get(vm))]
        return lacks


def _has_failed(domain: ObservedDomain | None) -> bool:
    """Return whether a guest is known to do no work, although neither it nor a user has asked for that."""
    if domain is None or is_hung(domain):
        return True
    if domain.power is PowerState.PAUSED:
        return not is_harmless(domain.reason)
    return domain.power in (PowerState.STOPPED, PowerState.CRASHED) and domain.reason != "shutdown"
