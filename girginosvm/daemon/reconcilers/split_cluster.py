"""Detect a split cluster: an unreachable member was recovered without this node, and both clusters continue.

The proof that `cluster recover` asks for is meant to prevent this. It happens if the members that were declared lost
come back together and are a majority. Only operators can decide which cluster stays, so each node of the old cluster
reports it.
"""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.daemon.cluster.service import MembershipService, fetch_member_state
from girginosvm.features.cluster.membership import service
from girginosvm.features.cluster.membership.records import MemberRow
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.context import ReadFn
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.raft.ipc.client import RaftClient
from girginosvm.raft.status import Status

_MEMBER_TIMEOUT_S: Final = 2.0


class SplitClusterDetector:
    """Asks unreachable members which cluster they are in. It runs at intervals, since no table has the answer."""

    name = "parted"
    watched_tables = ()
    resync_s = 10.0

    def __init__(self, membership: MembershipService, client: RaftClient, *, query_database: ReadFn) -> None:
        self._membership = membership
        self._client = client
        self._query_database = query_database

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass."""
        status = await self._client.status()
        unreachable = await self._unreachable_members(status)
        rows: tuple[MemberRow, ...] = await self._query_database(service.members) if unreachable else ()
        candidates = [row for row in rows if row.id in unreachable and row.api]
        states = await asyncio.gather(
            *(fetch_member_state(row.api, status.member, timeout_s=_MEMBER_TIMEOUT_S) for row in candidates)
        )
        recovered = [row.name for row, state in zip(candidates, states, strict=True) if state.get("recovered") == "yes"]
        self._membership.set_split_cluster(", ".join(recovered))
        return None

    async def _unreachable_members(self, status: Status) -> frozenset[str]:
        """Empty without a leader: then the cluster does not work, and ``check_if_removed`` asks the other members."""
        if status.role != "leader" and status.leader not in status.connected:
            return frozenset()
        not_monitored = frozenset(status.not_monitored)
        unreachable = frozenset(status.members) - frozenset(status.connected) - not_monitored - {status.member}
        if not_monitored:  # the leader monitors them
            unreachable |= not_monitored & await self._query_database(nodes.unreachable_nodes)
        return unreachable
