"""Checks peer messages before they reach the core. Values are the input, verdicts with reasons the result.

The core trusts every message: it would count an acknowledgement of another term, a second vote of the same voter, or
the vote of a member that has none. All of these are rejected here.

Whether the sender may lead is checked only while this node hears a leader. A node whose log is behind knows an old set
of voters. The present leader may have been no voter when the last entry of that log was written, and only the leader's
own entries can tell the node (Raft thesis, section 4.1). If it rejected them, it would stay behind.
"""

from __future__ import annotations

from collections.abc import Callable, Set
from typing import Final

import msgspec

from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.consensus.pysyncobj_patch import decode_entry
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.log.raft_log import RaftLog, entry_kind
from girginosvm.raft.messages import (
    AppendEntries,
    AppendResponse,
    CoreMessage,
    Frame,
    HigherTerm,
    Message,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)

_FROM_LEADER_OR_CANDIDATE: Final = (AppendEntries, VoteRequest, TimeoutNow)
# Terms rise by one with each election and by a thousand with a recovery. A malicious member could otherwise name the
# highest term that fits into a frame, and no node could campaign any more. In steps of this size that takes months.
_MAX_TERM_JUMP: Final = 1 << 24


class NodeView(msgspec.Struct, frozen=True):
    """What a verdict depends on, as this node knows it."""

    term: int
    is_leader: bool
    leader: str  # of this term, "" if unknown
    leader_alive: bool
    last_entry: EntryId
    commit_index: int
    flushed_index: int
    term_at: Callable[[int], int | None]  # None for an entry that is not in the log
    voters: frozenset[str]
    electable: frozenset[str]  # voters, and members that may have become voters without this node's knowledge
    can_vote: bool  # this node is a voter, or may have become one without its own knowledge
    votes_received: frozenset[str]  # voters whose votes of this term are counted

    @classmethod
    def of(cls, member: str, core: RaftCore, log: RaftLog, *, leader_alive: bool, votes_received: Set[str]) -> NodeView:
        """The present view of node `member`."""
        electable = log.electable(core.commit_index)
        return cls(
            core.term,
            core.is_leader,
            core.leader,
            leader_alive,
            log.last_entry_id,
            core.commit_index,
            log.flushed_index,
            log.term_at,
            core.voters,
            electable,
            member in electable,
            frozenset(votes_received),
        )


class Accept(msgspec.Struct, frozen=True):
    """Pass this message to the core."""

    body: CoreMessage


class Drop(msgspec.Struct, frozen=True):
    """Ignore the message, as if it had been lost."""

    reason: str


class Reply(msgspec.Struct, frozen=True):
    """Send this to the sender instead of passing the message to the core."""

    body: Message


class StepDown(msgspec.Struct, frozen=True):
    """A voter is in a higher term. Enter it as follower."""

    term: int


class Defer(msgspec.Struct, frozen=True):
    """An acknowledgement of entries that this leader's own disk does not hold yet.

    It proves now that the peer is alive, and is counted once the entries are flushed.
    """

    ack: AppendResponse


class Fatal(msgspec.Struct, frozen=True):
    """Two members contradict each other in a way that Raft excludes. This node must stop."""

    reason: str


Verdict = Accept | Drop | Reply | StepDown | Defer | Fatal


class DeferredAcks:
    """Acknowledgements with the verdict `Defer`, until this leader's disk holds their entries."""

    def __init__(self) -> None:
        self._acks: dict[str, tuple[int, AppendResponse]] = {}  # peer -> term and newest acknowledgement

    def add(self, peer: str, term: int, ack: AppendResponse) -> None:
        """Keep an acknowledgement. It replaces an older one of the same peer."""
        self._acks[peer] = (term, ack)

    def on_disconnected(self, peer: str) -> None:
        """Forget the peer's acknowledgement."""
        self._acks.pop(peer, None)

    def release(self, core: RaftCore, log: RaftLog) -> None:
        """Pass the acknowledgements of flushed entries to the core, and forget those of other terms."""
        for peer, (term, ack) in list(self._acks.items()):
            if term != core.term or not core.is_leader:
                del self._acks[peer]
            elif ack.next_index - 1 <= log.flushed_index:
                del self._acks[peer]
                core.step(peer, ack)


def misses_demotion(core: RaftCore, log: RaftLog, peer: str) -> bool:
    """This leader's log demotes the peer in an entry that the peer does not have.

    The peer may have campaigned with the vote that it believes to have, and rejects a leader of an earlier term.
    """
    if not core.is_leader or peer in core.voters:
        return False
    first_missing = max(core.match_indexes().get(peer, 0) + 1, log.first_index)
    changes = (log.entry(index).change for index in range(first_missing, log.last_index + 1))
    return any(change is not None and change.kind == "demote" and change.member == peer for change in changes)


def check_message(view: NodeView, peer: str, frame: Frame) -> Verdict:
    """Decide what happens to one message of a peer."""
    if max(frame.term, getattr(frame.body, "term", 0)) > view.term + _MAX_TERM_JUMP:
        return Drop("a term that no elections have led to")
    may_lead = peer in view.electable or peer == view.leader
    if isinstance(frame.body, _FROM_LEADER_OR_CANDIDATE) and not may_lead and view.leader_alive:
        return Drop("there is a leader, and the sender cannot become one")
    match frame.body:
        case AppendEntries():
            return _check_append(view, peer, frame.body)
        case AppendResponse():
            return _check_ack(view, peer, frame.term, frame.body)
        case VoteRequest():
            return _check_vote_request(view, frame.body)
        case VoteResponse(term):
            if peer not in view.voters:
                return Drop("the sender has no vote")
            if term != view.term:
                return Drop("a vote of another term")
            return Drop("this vote was already counted") if peer in view.votes_received else Accept(frame.body)
        case HigherTerm() if frame.term > view.term and peer in view.voters:
            return StepDown(frame.term)
        case TimeoutNow(term):
            is_from_leader = term == view.term and peer == view.leader
            return Accept(frame.body) if is_from_leader else Drop("not from this term's leader")
    return Drop("nothing for the core")


def _check_append(view: NodeView, peer: str, body: AppendEntries) -> Verdict:
    if body.term < view.term:
        return Reply(HigherTerm())
    if body.term == view.term and view.is_leader:
        return Fatal(f"{peer} leads term {body.term}, and so does this node")
    if body.term == view.term and view.leader not in ("", peer):
        return Fatal(f"{peer} leads term {body.term}, and so does {view.leader}")
    entries_error = _entries_error(body)
    if entries_error:
        return Drop(entries_error)
    for index, term in enumerate((body.prev_term, *(entry.term for entry in body.entries)), body.prev_index):
        if index > view.commit_index:
            break
        own_term = view.term_at(index)
        if own_term is not None and own_term != term:
            return Fatal(f"entry {index} is committed here in term {own_term}, and {peer} has it in term {term}")
    # The core would commit up to its own last entry, but this message proves the log only up to its own last entry.
    last_proved_index = body.prev_index + len(body.entries)
    return Accept(msgspec.structs.replace(body, commit_index=min(body.commit_index, last_proved_index)))


def _entries_error(body: AppendEntries) -> str:
    """What is wrong with the entries of a message, or "". Each entry contains its own index and term."""
    term = body.prev_term
    for index, wire_entry in enumerate(body.entries, body.prev_index + 1):
        if not term <= wire_entry.term <= body.term:
            return f"entry {index} of term {wire_entry.term} after term {term}"
        term = wire_entry.term
        try:
            entry = decode_entry(wire_entry.data[1:])
        except (msgspec.MsgspecError, UnicodeError) as error:
            return f"entry {index} is invalid: {error}"
        if (entry.index, entry.term, entry_kind(entry)) != (index, wire_entry.term, wire_entry.data[:1]):
            return f"entry {index} contains the position of entry {entry.index} of term {entry.term}"
        if entry.commands and entry.change is not None:
            return f"entry {index} has commands and a change of members"
    return ""


def _check_ack(view: NodeView, peer: str, term: int, body: AppendResponse) -> Verdict:
    if term > view.term and peer in view.voters:
        return StepDown(term)
    if term != view.term:
        return Drop("an acknowledgement of another term")
    if not view.is_leader:
        return Drop("an acknowledgement, and this node does not lead")
    if body.next_index > view.last_entry.index + 1:
        if body.success:
            return Drop("an acknowledgement of entries that this leader does not have")
        return Accept(AppendResponse(view.last_entry.index + 1, False, body.reset))
    if body.success and body.next_index - 1 > view.flushed_index:
        return Defer(body)
    return Accept(body)


def _check_vote_request(view: NodeView, body: VoteRequest) -> Verdict:
    if body.term < view.term:
        return Reply(HigherTerm())
    if not view.can_vote:
        return Drop("this node has no vote")
    if view.leader_alive and not body.leadership_transfer:
        return Drop("the leader is alive (Raft thesis, section 4.2.3)")
    return Accept(body)
