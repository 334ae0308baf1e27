"""Linearizable reads: a local read sees every write that was acknowledged before it was requested.

This is ReadIndex (Raft thesis, section 6.4). The leader notes its commit index, asks a majority whether it still leads,
and returns the index. The requesting node reads its own database once it has applied that entry. All requests of one
step share one round of messages, so a member that asks constantly costs the others no more than one that asks once.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

import msgspec

from girginosvm.core.errors import Problem, Unavailable
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import LeadershipCheck, Outgoing, ReadIndexRequest, ReadIndexResponse

CHECK_RETRY_MS: Final = 200  # voters that have not answered by then are asked again
ReadCallback = Callable[[Problem | None], None]


class PendingRead(msgspec.Struct):
    """A caller on this node."""

    callback: ReadCallback
    deadline_ms: int
    sent_to: tuple[str, int] = ("", 0)  # leader and term
    read_index: int = -1  # -1 until the leader has answered


class LeadershipRound(msgspec.Struct, frozen=True):
    """A leader's question to the voters whether it still leads."""

    term: int
    read_index: int
    requesters: tuple[tuple[str, int], ...]  # member and its own nonce
    acks: set[str]
    asked_ms: int


class ReadRequests:
    """Pending reads of this node, and as leader the rounds that answer reads of all members.

    `boot_id` is part of the nonces, so an answer to an earlier process of this node is not taken for a current one.
    """

    def __init__(self, member: str, boot_id: int = 0) -> None:
        self._member = member
        self._reads: dict[int, PendingRead] = {}
        self._rounds: dict[int, LeadershipRound] = {}
        self._before_first_commit: list[tuple[str, int]] = []  # wait until this leader has committed an entry
        self._new_requests: list[tuple[str, int]] = []  # wait for the next round
        self._last_nonce = boot_id << 32

    def add(self, callback: ReadCallback, deadline_ms: int) -> None:
        """Add a read of this node."""
        self._last_nonce += 1
        self._reads[self._last_nonce] = PendingRead(callback, deadline_ms)

    def tick(
        self, core: RaftCore, log: RaftLog, connected: Set[str], now_ms: int, *, applied_index: int
    ) -> list[Outgoing]:
        """Answer the reads that may run now. Returns requests to the leader, and questions to the voters."""
        if not (self._reads or self._before_first_commit or self._new_requests or self._rounds):
            return []
        outgoing = self._request_indexes(core, log, connected) + self._start_round(core, log, now_ms)
        self._answer_reads(now_ms, applied_index)
        return outgoing + self._repeat_rounds(core, now_ms)

    def _request_indexes(self, core: RaftCore, log: RaftLog, connected: Set[str]) -> list[Outgoing]:
        """Request the read index for each read that the present leader does not know of."""
        leader = core.leader
        can_answer = leader == self._member and _has_committed_in_term(core, log)
        if can_answer or not core.is_leader:
            requests, self._before_first_commit = self._before_first_commit, []
            for requester, nonce in requests:
                self.on_request(core, log, requester, nonce)
        outgoing: list[Outgoing] = []
        if not can_answer and leader not in connected:
            return outgoing
        for nonce, read in self._reads.items():
            if read.read_index >= 0 or read.sent_to == (leader, core.term):
                continue
            read.sent_to = (leader, core.term)
            if can_answer:
                self.on_request(core, log, self._member, nonce)
            else:
                outgoing.append((leader, ReadIndexRequest(nonce)))
        return outgoing

    def _answer_reads(self, now_ms: int, applied_index: int) -> None:
        for nonce, read in list(self._reads.items()):
            if 0 <= read.read_index <= applied_index:
                del self._reads[nonce]
                read.callback(None)
            elif now_ms >= read.deadline_ms:
                del self._reads[nonce]
                read.callback(
                    Unavailable(
                        "no-fresh-read",
                        phrase("cannot read the latest data: no leader has answered in time"),
                        retry_after_s=1,
                    )
                )

    def on_request(self, core: RaftCore, log: RaftLog, requester: str, nonce: int) -> None:
        """As leader: a member requests a read index. It joins the next round."""
        if _has_committed_in_term(core, log):
            self._new_requests.append((requester, nonce))
        elif core.is_leader:
            self._before_first_commit.append((requester, nonce))

    def _start_round(self, core: RaftCore, log: RaftLog, now_ms: int) -> list[Outgoing]:
        """Start one round for all new requests."""
        requesters, self._new_requests = tuple(self._new_requests), []
        if not requesters or not _has_committed_in_term(core, log):
            return []
        self._last_nonce += 1
        nonce = self._last_nonce
        self._rounds[nonce] = LeadershipRound(core.term, core.commit_index, requesters, {self._member}, now_ms)
        return self._ask_voters(core, nonce) + self.on_leadership_ack(core, self._member, nonce)

    def _repeat_rounds(self, core: RaftCore, now_ms: int) -> list[Outgoing]:
        """Ask again, since a lost connection may have taken the question or the answer with it.

        A member that has just started answers only after its first message from the leader.
        """
        self._rounds = {nonce: check for nonce, check in self._rounds.items() if check.term == core.term}
        outgoing: list[Outgoing] = []
        for nonce, check in self._rounds.items():
            if now_ms - check.asked_ms >= CHECK_RETRY_MS:
                self._rounds[nonce] = msgspec.structs.replace(check, asked_ms=now_ms)
                outgoing += self._ask_voters(core, nonce)
        return outgoing

    def _ask_voters(self, core: RaftCore, nonce: int) -> list[Outgoing]:
        return [(peer, LeadershipCheck(nonce)) for peer in sorted(core.voters - self._rounds[nonce].acks)]

    def on_leadership_ack(self, core: RaftCore, voter: str, nonce: int) -> list[Outgoing]:
        """A voter confirms this leader. A majority, this node included, completes the round; returns the answers."""
        check = self._rounds.get(nonce)
        if check is None or check.term != core.term or not core.is_leader:
            return []
        check.acks.add(voter)
        if 2 * len(check.acks) <= len(core.voters):
            return []
        del self._rounds[nonce]
        outgoing: list[Outgoing] = []
        for requester, request_nonce in check.requesters:
            if requester == self._member:
                self.on_read_index(request_nonce, check.read_index)
            else:
                outgoing.append((requester, ReadIndexResponse(request_nonce, check.read_index)))
        return outgoing

    def on_read_index(self, nonce: int, index: int) -> None:
        """The leader answered: the read may run once `index` is applied."""
        read = self._reads.get(nonce)
        if read is not None:
            read.read_index = index

    def on_disconnected(self, peer: str) -> None:
        """Requests to this peer may be lost and are sent again. Requests from it are dropped: it repeats them."""
        for read in self._reads.values():
            if read.sent_to[0] == peer:
                read.sent_to = ("", 0)
        self._before_first_commit = [request for request in self._before_first_commit if request[0] != peer]
        self._new_requests = [request for request in self._new_requests if request[0] != peer]
        for nonce, check in list(self._rounds.items()):
            requesters = tuple(request for request in check.requesters if request[0] != peer)
            if requesters:
                self._rounds[nonce] = msgspec.structs.replace(check, requesters=requesters)
            else:
                del self._rounds[nonce]

    def fail_all(self, problem: Problem) -> None:
        """The node stops: every pending read gets `problem`."""
        reads, self._reads = self._reads, {}
        for read in reads.values():
            read.callback(problem)


def _has_committed_in_term(core: RaftCore, log: RaftLog) -> bool:
    """This leader has committed an entry of its own term. Before that, its commit index may be an old one."""
    return core.is_leader and log.term_at(core.commit_index) == core.term
