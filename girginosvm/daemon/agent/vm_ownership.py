"""Decides whether this node may start its VMs, also while it has no leader.

Without high availability a VM belongs to its node, and no other node starts it. Three things end that: ``vm recover``,
``cluster remove --lost``, and a recovery of the cluster without this node. The VM may then run elsewhere, and must
not run here, too. With a leader, the node's own database tells, once it has every change. Without one, the node asks
the other members.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import Problem
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.features.cluster.membership import service
from girginosvm.features.shared.context import ReadFn
from girginosvm.raft.status import Status, has_leader

# After a boot the members need some time to connect, and the log may have newer entries.
_LEADER_WAIT_MS: Final = 10_000
_DAY_MS: Final = 86_400_000


class VmOwnership:
    """Checks whether the VMs of this node still belong to it.

    ``status`` returns the status of the Raft process. ``read_barrier`` returns when the database has every change that
    the cluster has made before the call, and raises a Problem if that takes too long. ``ask_about_vms`` asks the
    other members which VMs this node still has, and keeps their answers for the caller.
    """

    def __init__(
        self,
        membership: MembershipService,
        status: Callable[[], Awaitable[Status]],
        read_barrier: Callable[[], Awaitable[None]],
        *,
        ask_about_vms: Callable[[], Awaitable[None]],
        query_database: ReadFn,
        clock: Clock,
    ) -> None:
        self._membership = membership
        self._status = status
        self._read_barrier = read_barrier
        self._ask_about_vms = ask_about_vms
        self._query_database = query_database
        self._clock = clock
        self._started_ms = clock.monotonic_ms()

    async def block_reason(self, just_ended: bool) -> str:
        """Return why a VM must not be started; empty if it may be.

        ``just_ended`` tells that the VM ran on this node until a moment ago, so it is a restart.
        """
        member_count, log_time_ms = await self._query_database(
            lambda reader: (len(service.members(reader)), reader.log_time_ms)
        )
        if member_count <= 1:
            return ""
        try:
            status = await self._status()
        except Problem:  # without the Raft process there is no leader either
            status = None
        if status is not None and status.halt_reason:
            return f"this node has stopped applying changes and may not know the newest requests: {status.halt_reason}"
        if status is not None and has_leader(status):
            return await self._lag_reason()
        if not just_ended and self._clock.monotonic_ms() - self._started_ms < _LEADER_WAIT_MS:
            return "this node has just started and has no contact with a leader yet"
        peer_answered, _ = await asyncio.gather(self._membership.check_if_removed(), self._ask_about_vms())
        if self._membership.notice:
            return self._membership.notice
        days = (self._clock.wall_ms() - log_time_ms) // _DAY_MS
        if not (peer_answered or just_ended) and days >= 1:
            return f"this node has had no contact with the other nodes for {days} days; they may have removed it"
        return ""

    async def _lag_reason(self) -> str:
        """Return why the database may lack the newest requests; empty when it has them. A host that was off begins with
        its old database, and the cluster may have removed it meanwhile."""
        try:
            await self._read_barrier()
        except Problem as problem:
            return f"this node may not know the newest requests yet: {problem.detail}"
        return ""
