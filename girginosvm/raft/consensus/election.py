"""Decides when a node campaigns. Time and randomness are arguments, the results are decisions with reasons.

Before a node raises its term it asks whether a majority would vote for it (pre-vote). So a node that was cut off
disturbs no leader when it returns: members that heard a leader within the minimum election timeout refuse.

Disks and connections may be slow, and each vote waits for a flush. Therefore an election lasts longer when this node's
disk is slow, and a node that has voted in it starts no other election meanwhile. Each further election without a leader
draws its timeout from a wider range. When two nodes ask at the same time, the one with the smaller id lets the other go
first.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.clock import RandomSource
from girginosvm.raft.consensus.core import Timeouts
from girginosvm.raft.log.journal_records import EntryId

MAX_RANK_DELAY_MS: Final = 300  # added to the timeout at the lowest rank
LOWEST_RANK: Final = 2
_MAX_DOUBLINGS: Final = 4  # of the range from which an election timeout is drawn
_QUICK_ROUNDS: Final = 8  # of pre-votes; each later round has a single request
_LONG_AGO_MS: Final = -(10**12)


class Decision(msgspec.Struct, frozen=True):
    """What the node should do now, and why."""

    kind: Literal["wait", "pre-vote", "campaign"]
    reason: str
    nonce: int = 0


class ElectionTimer:
    """The election timeout of one node, and the pre-votes that it has received.

    `rank` tells how suitable the node is as leader: 0 is best, `LOWEST_RANK` is last.
    """

    def __init__(self, timeouts: Timeouts, random_source: RandomSource, now_ms: int) -> None:
        self._timeouts = timeouts
        self._random_source = random_source
        self._leader_message_ms = _LONG_AGO_MS
        self._nonce = 0
        self._pre_votes: set[str] = set()
        self._is_asking = False
        self._asked_ms = _LONG_AGO_MS  # start of this round of pre-votes
        self._round_count = 0  # rounds since this node began to ask
        self._election_count = 0  # elections since this node last knew a leader
        self._election_until_ms = _LONG_AGO_MS
        self._yields_until_ms: int | None = None
        self.rank = 0
        self.deadline_ms = now_ms + self._random_timeout()

    @property
    def pre_votes(self) -> list[str]:
        """The other members that have granted a pre-vote in the present round, or in the one before this election."""
        return sorted(self._pre_votes)

    def on_leader_message(self, now_ms: int) -> None:
        """A message came from the leader of the current term."""
        self._leader_message_ms = now_ms
        self.on_leader_known(now_ms)

    def on_leader_known(self, now_ms: int) -> None:
        """There is a leader, or there was one until now. The next election counts as the first."""
        self._is_asking, self._election_count = False, 0
        self._election_until_ms, self._yields_until_ms = _LONG_AGO_MS, None
        self.deadline_ms = now_ms + self._random_timeout()

    def leader_alive(self, now_ms: int) -> bool:
        """The leader sent a message within the minimum election timeout. No candidate gets a vote."""
        return now_ms - self._leader_message_ms < self._timeouts.min_election_ms

    def set_rank(self, rank: int) -> None:
        """Set how suitable this node is as leader. A low rank delays its campaigns, but never prevents them."""
        self.rank = max(0, min(rank, LOWEST_RANK))

    def on_leader_connection_reset(self, now_ms: int) -> None:
        """The leader's process has probably ended. This only starts pre-votes earlier, since it may be wrong."""
        self._leader_message_ms = _LONG_AGO_MS
        self.deadline_ms = min(
            self.deadline_ms, now_ms + self._random_ms(self._timeouts.heartbeat_interval_ms // 2) + self._rank_delay()
        )

    def vote_reject_reason(self, now_ms: int, last_entry_id: EntryId, candidate_entry_id: EntryId) -> str:
        """Why this node would not vote for a candidate whose log ends with `candidate_entry_id`; "" if it would."""
        if self.leader_alive(now_ms):
            return "the leader is alive"
        if now_ms < self._election_until_ms:
            return "an election is under way"
        if (candidate_entry_id.term, candidate_entry_id.index) < (last_entry_id.term, last_entry_id.index):
            return "its log is behind"
        return ""

    def postpone(self, now_ms: int) -> None:
        """This node cannot campaign now. The random delay keeps nodes with the same problem from asking together."""
        self.deadline_ms = now_ms + self._random_ms(self._timeouts.election_jitter_ms)

    def tick(self, now_ms: int, *, only_voter: bool) -> Decision:
        """Ask for pre-votes when the timeout has passed. The only voter campaigns at once."""
        if now_ms < self.deadline_ms:
            return Decision("wait", "the leader has time left")
        if only_voter:
            self.deadline_ms = now_ms + self._random_timeout()
            return Decision("campaign", "the only voter")
        # Pre-votes disturb no member, so they are soon requested again. The answers to all these requests count for
        # one minimum election timeout, because they may take longer than the interval between two requests.
        if not self._is_asking or now_ms - self._asked_ms >= self._timeouts.min_election_ms:
            self._nonce += 1
            self._pre_votes = set()
            self._round_count = self._round_count + 1 if self._is_asking else 1
            self._is_asking, self._asked_ms = True, now_ms
        # An overloaded member may read requests more slowly than they come. All its answers would then be too late.
        heartbeat_ms = self._timeouts.heartbeat_interval_ms
        pause_ms = heartbeat_ms // 4 if self._round_count <= _QUICK_ROUNDS else self._timeouts.min_election_ms
        self.deadline_ms = now_ms + pause_ms + self._random_ms(heartbeat_ms // 2)
        return Decision("pre-vote", "no contact with a leader", self._nonce)

    def yield_to_candidate(self, now_ms: int) -> None:
        """Let another candidate go first, only once for each election: it may not get the votes of the others."""
        if self._yields_until_ms is None:
            self._yields_until_ms = now_ms + self._timeouts.min_election_ms

    def on_pre_vote(self, now_ms: int, peer: str, nonce: int, *, voters: int, flush_ms: int = 0) -> Decision:
        """Count a pre-vote. With a majority, this node included, it campaigns."""
        if not self._is_asking or nonce != self._nonce:
            return Decision("wait", "a pre-vote of another round")
        self._pre_votes.add(peer)
        votes = len(self._pre_votes) + 1
        if 2 * votes <= voters:
            return Decision("wait", f"{votes} of {voters} would vote for this node")
        if self._yields_until_ms is not None and now_ms < self._yields_until_ms:
            return Decision("wait", "another candidate goes first")
        self.on_campaign(now_ms, flush_ms=flush_ms)
        return Decision("campaign", f"{votes} of {voters} would vote for this node")

    def on_campaign(self, now_ms: int, *, flush_ms: int = 0) -> None:
        """An election starts: this node campaigns or votes.

        `flush_ms` is the duration of a flush on this node. Two flushes precede each counted vote: the candidate's and
        the voter's.
        """
        self._is_asking, self._yields_until_ms = False, None
        self._election_until_ms = now_ms + 2 * flush_ms + self._timeouts.min_election_ms
        jitter_ms = self._timeouts.election_jitter_ms << min(self._election_count, _MAX_DOUBLINGS)
        self.deadline_ms = self._election_until_ms + self._random_ms(jitter_ms) + self._rank_delay()
        self._election_count += 1

    def _random_timeout(self) -> int:
        return self._timeouts.min_election_ms + self._random_ms(self._timeouts.election_jitter_ms) + self._rank_delay()

    def _rank_delay(self) -> int:
        return MAX_RANK_DELAY_MS * self.rank // LOWEST_RANK

    def _random_ms(self, limit_ms: int) -> int:
        return int.from_bytes(self._random_source.random_bytes(4)) * limit_ms >> 32
