"""Implements ``core.node_control.NodeControl`` with the Raft process and the doctor of this node."""

from __future__ import annotations

from typing import Final

from girginosvm.core.node_control import RaftView
from girginosvm.core.texts.messages import Message
from girginosvm.daemon.cluster.snapshot import create_cluster_view
from girginosvm.daemon.diagnostics.doctor import Doctor
from girginosvm.features.context import ReadFn
from girginosvm.features.membership.leader_preference import pick_successor
from girginosvm.features.membership.plan import draining_members
from girginosvm.features.membership.service import members
from girginosvm.raft.ipc.client import RaftClient

_MAX_LAG: Final = 1000  # a voter that lacks more entries cannot acknowledge a change at once


class AgentControl:
    """See ``NodeControl``."""

    def __init__(self, client: RaftClient, doctor: Doctor, *, query_database: ReadFn) -> None:
        self._client = client
        self._doctor = doctor
        self._query_database = query_database

    async def view(self) -> RaftView:
        """See ``NodeControl``."""
        status = await self._client.status()
        view = create_cluster_view(status)
        voters = view.voters | view.latest_voters | view.nominated or frozenset({view.node})
        lagging = {voter for voter in voters if view.lag.get(voter, 0) > _MAX_LAG}
        return RaftView(
            leader=view.leader,
            voters=voters,
            absent=view.members - view.reachable - view.not_monitored | lagging,
            is_outdated=bool(status.halt_reason or status.snapshot_wait_reason),
        )

    async def hand_over_leadership(self) -> None:
        """See ``NodeControl``."""
        view = create_cluster_view(await self._client.status(), await self._query_database(members))
        if view.is_leader and (successor := pick_successor(view, without=draining_members(view.rows).keys())):
            await self._client.transfer_leadership(successor)

    async def critical_findings(self) -> list[Message]:
        """See ``NodeControl``."""
        checks = (await self._doctor.run_checks()).checks
        return [Message(f"check.{check.code}", check.values) for check in checks if check.state == "fail"]
