"""Logs what a node knows about the elections while it has no leader, so that the cause can be found later."""

from __future__ import annotations

from typing import Final

from girginosvm.raft.leadership import Leadership
from girginosvm.raft.message_handler import MessageHandler
from girginosvm.raft.node_parts import NodeParts

FIRST_LINE_MS: Final = 10_000
MAX_PAUSE_MS: Final = 60_000  # the pause between two lines doubles up to this


class LeaderlessLog:
    """Writes ``raft.no-leader`` after 10 s without a leader and then ever less often, and ``raft.leader-back`` once."""

    def __init__(self, parts: NodeParts, leadership: Leadership, message_handler: MessageHandler) -> None:
        self._parts, self._leadership, self._message_handler = parts, leadership, message_handler
        self._last_step_ms = parts.clock.monotonic_ms()
        self._longest_gap_ms = 0  # between two steps, since the last contact with a leader
        self._lost_at_ms: int | None = None  # when the loss began that was logged
        self._next_line_ms = FIRST_LINE_MS  # the time without a leader at which the next line is due

    def tick(self, now_ms: int) -> None:
        """Write the line that is due. Call it at the end of each step."""
        leaderless_ms = self._parts.peer_activity.leaderless_ms(now_ms)
        gap_ms, self._last_step_ms = now_ms - self._last_step_ms, now_ms
        self._longest_gap_ms = min(max(self._longest_gap_ms, gap_ms), leaderless_ms)
        if leaderless_ms >= self._next_line_ms:
            self._lost_at_ms = now_ms - leaderless_ms
            self._next_line_ms = leaderless_ms + min(leaderless_ms, MAX_PAUSE_MS)
            self._write(now_ms, leaderless_ms)
        elif self._lost_at_ms is not None and leaderless_ms < FIRST_LINE_MS:
            core = self._parts.core
            after_ms = now_ms - self._lost_at_ms
            self._parts.logger.info("raft.leader-back", leader=core.leader, term=core.term, after_ms=after_ms)
            self._lost_at_ms, self._next_line_ms = None, FIRST_LINE_MS

    def _write(self, now_ms: int, leaderless_ms: int) -> None:
        parts, core = self._parts, self._parts.core
        heard_ms = parts.peer_activity.last_heard_ms(now_ms)
        members = {
            member.id: {
                "address": member.address,
                "is_voter": member.id in core.voters,
                "is_connected": member.id in parts.peers.connected,
                "heard_ms_ago": heard_ms.get(member.id),
                "refused_because": self._leadership.refusals.get(member.id, ""),
            }
            for member in parts.log.conf_state.members
            if member.id != parts.member
        }
        parts.logger.warning(
            "raft.no-leader",
            detail=f"this node has had no leader for {leaderless_ms // 1000} s",
            term=core.term,
            voted_for=parts.log.hard_state.vote,
            votes=self._message_handler.votes_received(),
            pre_votes=parts.election.pre_votes,
            voter_count=len(core.voters),
            cannot_campaign=self._leadership.campaign_obstacle(now_ms),
            last_index=parts.log.last_index,
            last_term=parts.log.last_entry_id.term,
            last_flush_ms=parts.flush_progress.flush_times.last_ms,
            current_flush_ms=parts.flush_progress.current_flush_ms(now_ms),
            longest_gap_ms=self._longest_gap_ms,
            members=members,
        )
