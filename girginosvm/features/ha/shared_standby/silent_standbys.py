"""Notices standby nodes that grant this node no lease, although the cluster reaches them."""

from __future__ import annotations

from typing import Final

from girginosvm.features.replication.protection.service import standby_node
from girginosvm.features.replication.shared_disks.fence import SHARED
from girginosvm.features.replication.shared_disks.observation import own_parts
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader

# This is longer than a restart of the guard, and than the leader needs to notice a node that has failed.
_SILENT_AFTER_MS: Final = 20_000
# The fault may be this node's own. It then tries each other node once in this time.
_AVOIDED_FOR_MS: Final = 30 * 60_000


class SilentStandbys:
    """``nodes`` have been silent lately. ``vms`` have been without a lease for too long, and still are."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._due_ms: dict[tuple[str, str], int] = {}  # by VM and standby node
        self._avoided_until_ms: dict[str, int] = {}
        self.nodes: tuple[str, ...] = ()
        self.vms: frozenset[str] = frozenset()

    async def observe(self) -> list[int]:
        """Look at the leases. Returns the times at which further standby nodes will count as silent."""
        waiting, now_ms = await self._find_waiting(), self._context.clock.monotonic_ms()
        self._due_ms = {pair: self._due_ms.get(pair, now_ms + _SILENT_AFTER_MS) for pair in waiting}
        silent = {vm: standby for (vm, standby), due_ms in self._due_ms.items() if due_ms <= now_ms}
        self._avoided_until_ms = {node: ms for node, ms in self._avoided_until_ms.items() if ms > now_ms}
        self._avoided_until_ms |= dict.fromkeys(silent.values(), now_ms + _AVOIDED_FOR_MS)
        self.nodes, self.vms = tuple(sorted(self._avoided_until_ms)), frozenset(silent)
        return [due_ms for due_ms in self._due_ms.values() if due_ms > now_ms]

    async def _find_waiting(self) -> list[tuple[str, str]]:
        """Return each VM whose protection waits for a lease from a reachable standby node, with that node."""
        context = self._context
        wanted = (part for part in own_parts(context) if part.has_vm and part.wants_protection)
        if not (unprotected := {part.vm for part in wanted if not part.is_protected}):
            return []
        vms = [
            vm for vm, fence in (await SHARED.observe(context)).items() if vm in unprotected and not fence.is_connected
        ]

        def load(reader: Reader) -> list[tuple[str, str]]:
            away = reader.column("SELECT node FROM node_away ORDER BY node")
            return [(vm, node) for vm in vms if (node := standby_node(reader, vm, context.node)) and node not in away]

        return await context.read(load)
