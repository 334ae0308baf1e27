"""Gives leadership away while this node's agent does not respond, while its database is missing, or before it stops.

The leader's agent does the leader's work, with the data in its database. Without either, another node must lead.
"""

from __future__ import annotations

import asyncio
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.logger import Logger
from girginosvm.daemon.cluster.snapshot import create_cluster_view
from girginosvm.features.cluster.membership import leader_preference
from girginosvm.raft.cluster_node import ClusterNode
from girginosvm.raft.consensus.election import LOWEST_RANK
from girginosvm.raft.status import Status

AGENT_TIMEOUT_MS: Final = 10_000  # the agent requests the status at least every 5 s
# The successor's agent may not respond either. This keeps the leadership from moving in circles.
_TRANSFER_COOLDOWN_MS: Final = 60_000
_CHECK_INTERVAL_S: Final = 1.0
_HAND_OVER_LIMIT_MS: Final = 2_000
_HAND_OVER_POLL_S: Final = 0.01


def pick_successor(status: Status) -> str:
    """Return the member that should take over from this leader; "" if there is none, or if this is not the leader."""
    if status.role != "leader":
        return ""
    return leader_preference.pick_successor(create_cluster_view(status))


async def hand_over_before_stop(raft: ClusterNode, clock: Clock, log: Logger) -> None:
    """Let another voter lead, so that changes do not have to wait until the others notice that this node is gone.

    If they have no quorum without this node, a new leader would only accept changes that it cannot commit.
    """
    status = raft.status()
    successor = pick_successor(status)
    remaining = set(status.voters) & set(status.connected) - {status.member}
    if not successor or 2 * len(remaining) <= len(status.voters):
        return
    raft.transfer_leadership(successor)
    deadline_ms = clock.monotonic_ms() + _HAND_OVER_LIMIT_MS
    while raft.status().leader in ("", status.member) and clock.monotonic_ms() < deadline_ms:  # noqa: ASYNC110
        await asyncio.sleep(_HAND_OVER_POLL_S)
    log.info("raft.hands-over", to=successor, reason="this node stops", succeeded=raft.status().leader == successor)


class LeadershipMonitor:
    """Transfers leadership away from this node, and lowers its election rank, while it is not fit to lead."""

    def __init__(self, raft: ClusterNode, clock: Clock, log: Logger) -> None:
        self._raft = raft
        self._clock = clock
        self._log = log
        self._agent_seen_ms = clock.monotonic_ms()
        self._last_transfer_ms: int | None = None
        self._is_eligible = not raft.status().snapshot_wait_reason
        self._agent_timed_out = False
        self._rank = 0

    def agent_seen(self) -> None:
        """Call this for every request of the agent."""
        self._agent_seen_ms = self._clock.monotonic_ms()

    def set_election_rank(self, rank: int) -> None:
        """Set the rank that the operator prefers. It has no effect while this node is not fit to lead."""
        self._rank = rank
        if self._is_eligible:
            self._raft.set_election_rank(rank)

    async def run(self) -> None:
        """Check once a second until cancelled."""
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            self.check()

    def check(self) -> None:
        """Update the election rank, and transfer leadership if necessary."""
        now_ms, status = self._clock.monotonic_ms(), self._raft.status()
        silent_ms = now_ms - self._agent_seen_ms
        timed_out = silent_ms >= AGENT_TIMEOUT_MS
        if timed_out != self._agent_timed_out:
            self._agent_timed_out = timed_out
            self._log.warning("raft.agent-silent" if timed_out else "raft.agent-back", silent_ms=silent_ms)
        is_eligible = not (timed_out or status.snapshot_wait_reason)
        if is_eligible != self._is_eligible:
            self._is_eligible = is_eligible
            self._raft.set_election_rank(self._rank if is_eligible else LOWEST_RANK)
        if is_eligible:
            return
        if self._last_transfer_ms is not None and now_ms - self._last_transfer_ms < _TRANSFER_COOLDOWN_MS:
            return
        successor = pick_successor(status)
        if successor:
            self._last_transfer_ms = now_ms
            reason = (
                "the girginosvm service of this node does not respond" if timed_out else status.snapshot_wait_reason
            )
            self._log.warning("raft.hands-over", to=successor, reason=reason)
            self._raft.transfer_leadership(successor)
