"""Decides whether this node campaigns, votes for others and accepts leadership."""

from __future__ import annotations

from typing import Final

from girginosvm.raft import messages
from girginosvm.raft.consensus.election import Decision
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.messages import Outgoing, PreVoteRequest
from girginosvm.raft.node_parts import NodeParts

TRANSFER_TIMEOUT_MS: Final = 1000
HALTED_CAMPAIGN_DELAY_MS: Final = 3000  # a node that cannot apply campaigns only after this long without a leader


class Leadership:
    """Combines the election timeout with the state of this node's disk, log and database.

    A node that cannot apply entries should not lead. But it may have the most complete log of all voters, and then no
    other voter can win. So it campaigns after a delay, and transfers leadership at once (`LeaderState.resign`).
    """

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts
        self._timer = parts.election
        self._leader_term = 0  # the term in which this node leads, 0 while it does not
        self._transferred_by = ""  # the last leader that told this node to campaign
        self.transferred_from = ""  # while this node leads: the leader that transferred leadership to it
        self.refusals: dict[str, str] = {}  # why each peer's last request for a pre-vote was refused; "" if it was not

    def tick(self, now_ms: int) -> list[Outgoing]:
        """Ask for pre-votes or campaign when the election timeout has passed. Step down if the disk has stalled."""
        parts, core = self._parts, self._parts.core
        if core.is_leader:
            if parts.flush_progress.is_stalled(now_ms, parts.timeouts.flush_stall_ms):
                parts.logger.error("raft.flush-hangs", limit_ms=parts.timeouts.flush_stall_ms)
                core.step_down(core.term + 1)
            return []
        if now_ms < self._timer.deadline_ms or parts.member not in core.voters:
            return []
        if self.campaign_obstacle(now_ms):
            self._timer.postpone(now_ms)
            return []
        return self._carry_out(self._timer.tick(now_ms, only_voter=len(core.voters) == 1))

    def campaign_obstacle(self, now_ms: int) -> str:
        """Why this node does not campaign now, even without a leader; "" if it may."""
        parts, apply_loop = self._parts, self._parts.apply_loop
        if parts.member not in parts.core.voters:
            return "it has no vote"
        if apply_loop.is_installing:
            return "it is installing a snapshot"
        if parts.flush_progress.is_stalled(now_ms, parts.timeouts.min_election_ms):
            return "a write to its Raft log has not ended"
        if apply_loop.needs_snapshot and parts.log.last_index < parts.log.first_index:
            return "it waits for a snapshot"  # without any entry it does not know the log time
        has_waited = parts.peer_activity.leaderless_ms(now_ms) >= HALTED_CAMPAIGN_DELAY_MS
        if apply_loop.halt_reason and not (len(parts.core.voters) > 1 and has_waited):
            return "it cannot apply entries"
        return ""

    def _carry_out(self, decision: Decision) -> list[Outgoing]:
        parts, core = self._parts, self._parts.core
        if decision.kind == "campaign":
            parts.logger.info("raft.campaign", term=core.term + 1, reason=decision.reason)
            core.campaign()
        if decision.kind != "pre-vote":
            return []
        last = parts.log.last_entry_id
        request = PreVoteRequest(decision.nonce, core.term + 1, last.index, last.term)
        return [(peer, request) for peer in sorted(core.voters - {parts.member})]

    def on_pre_vote_request(self, peer: str, request: PreVoteRequest, now_ms: int) -> list[Outgoing]:
        """Answer a node that asks whether this one would vote for it. No answer means no."""
        parts, core = self._parts, self._parts.core
        if request.term <= core.term:
            self.refusals[peer] = "its term is behind"
            return [(peer, messages.HigherTerm())]
        candidate_entry_id = EntryId(request.last_index, request.last_term)
        refusal = self._timer.vote_reject_reason(now_ms, parts.log.last_entry_id, candidate_entry_id)
        self.refusals[peer] = "this node leads" if core.is_leader else refusal
        if self.refusals[peer]:
            return []
        if peer > parts.member:
            self._timer.yield_to_candidate(now_ms)
        return [(peer, messages.PreVoteResponse(request.nonce))]

    def on_pre_vote(self, peer: str, nonce: int, now_ms: int) -> None:
        """Count a pre-vote, and campaign with a majority."""
        voters, flush_ms = len(self._parts.core.voters), self._parts.flush_progress.flush_times.last_ms
        self._carry_out(self._timer.on_pre_vote(now_ms, peer, nonce, voters=voters, flush_ms=flush_ms))

    def on_timeout_now(self, leader: str, now_ms: int) -> bool:
        """The leader transfers leadership to this node. Returns False if it is not a voter or cannot apply entries."""
        parts, apply_loop = self._parts, self._parts.apply_loop
        if parts.member not in parts.core.voters or apply_loop.needs_snapshot or apply_loop.halt_reason:
            return False
        parts.outbox.transfer_deadline_ms = now_ms + TRANSFER_TIMEOUT_MS
        self._transferred_by = leader
        self._timer.on_campaign(now_ms, flush_ms=parts.flush_progress.flush_times.last_ms)
        return True

    def check_role(self, now_ms: int) -> None:
        """Inform the other parts if this node has become the leader, or has ceased to be it."""
        parts, core = self._parts, self._parts.core
        leader_term = core.term if core.is_leader else 0
        if leader_term == self._leader_term:
            return
        if leader_term:
            parts.logger.info("raft.leads", term=leader_term)
            parts.peers.on_become_leader(core.commit_index)
            self.transferred_from = self._transferred_by if now_ms < parts.outbox.transfer_deadline_ms else ""
            parts.peer_activity.on_become_leader(now_ms)
        else:
            parts.logger.info("raft.leads-no-more", term=self._leader_term)
        self._timer.on_leader_known(now_ms)
        self._leader_term = leader_term
