"""Wraps pysyncobj for the two things that it is used for: counting votes, and finding the commit index.

All input comes through `RaftCore.step` and `RaftCore.tick`, and all output leaves through the `send` callback. The core
has no socket, file or state machine. Its own election timers never expire: `ElectionTimer` decides when to campaign.
Nor does it send entries: `Replicator` does.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

import msgspec
from pysyncobj import FAIL_REASON, SyncObjConf
from pysyncobj.transport import Transport

from girginosvm.core.log_entries import Entry
from girginosvm.raft.consensus.pysyncobj_patch import LibraryNode, LibraryRaft
from girginosvm.raft.consensus.replicator import Replicator
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import (
    AppendEntries,
    AppendResponse,
    CoreMessage,
    Message,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)

_DISABLED_TIMEOUT_S: Final = 1e6
_encoder: Final = msgspec.msgpack.Encoder()


class Timeouts(msgspec.Struct, frozen=True):
    """All timeouts of the protocol, in ms."""

    min_election_ms: int = 400
    election_jitter_ms: int = 400
    heartbeat_interval_ms: int = 100
    observer_heartbeat_ms: int = 500
    quorum_contact_ms: int = 350  # a leader without answers from a majority for this long steps down
    flush_stall_ms: int = 3000
    proposal_timeout_ms: int = 10_000


class _LibraryTransport(Transport):  # type: ignore[misc]
    """The library's network. Translates its messages and passes them to `send`."""

    def __init__(self, send: Callable[[str, Message], None], log: RaftLog) -> None:
        super().__init__(None, None, None)
        self._send = send
        self._log = log

    ready: Final = True

    def addNode(self, node: LibraryNode) -> None:
        """Nothing to do: `Peers` decides about connections."""

    def dropNode(self, node: LibraryNode) -> None:
        """Nothing to do: `Peers` decides about connections."""

    def destroy(self) -> None:
        """Nothing to close."""

    def send(self, node: LibraryNode, message: dict[str, Any]) -> bool:
        body = self._from_library(message)
        if body is not None:
            self._send(node.id, body)
        return True

    def _from_library(self, message: dict[str, Any]) -> Message | None:
        offset = self._log.library_offset
        match message["type"]:
            case "next_node_idx":
                return AppendResponse(max(0, message["next_node_idx"] + offset), message["success"], message["reset"])
            case "request_vote":
                return VoteRequest(message["term"], message["last_log_index"] + offset, message["last_log_term"])
            case "response_vote":
                return VoteResponse(message["term"])
            case "timeout_now":
                return TimeoutNow(message["term"])
            case "apply_command":
                return None  # queued while this node was the leader; `ProposalQueue` informs the caller
            case _:
                raise RuntimeError(f"the core says {message['type']!r}, which is not of ours")


class RaftCore:
    """One instance of the library's Raft. `CoreHolder` replaces it when the voters change on a follower."""

    def __init__(
        self,
        member: str,
        voters: Iterable[str],
        log: RaftLog,
        *,
        applied_index: int,
        timeouts: Timeouts,
        send: Callable[[str, Message], None],
        on_needs_snapshot: Callable[[str], None] = lambda peer: None,
    ) -> None:
        """`on_needs_snapshot` is called for each peer that needs entries which the log no longer has."""
        self._log = log
        log.set_library_offset(applied_index)
        self._timeouts, self._send, self._on_needs_snapshot = timeouts, send, on_needs_snapshot
        self._connected: set[str] = set()
        self._replicator: Replicator | None = None  # while this node leads
        self._ticks_due = 2
        self._next_tick_ms, self._tick_interval_ms = 0, timeouts.heartbeat_interval_ms // 2
        self._transport = _LibraryTransport(send, log)
        voters = sorted(voters)
        # One object per member: the library uses them as dictionary keys, and an identical key needs no comparison.
        self._nodes: dict[str, LibraryNode] = {}
        self._self_if_voter = frozenset([member]) & frozenset(voters)
        self._voters = (log.conf_version, frozenset(voters))
        conf = SyncObjConf(
            autoTick=False,
            journalFile=log,
            dynamicMembershipChange=True,
            commandsWaitLeader=False,
            appendEntriesUseBatch=False,
            appendEntriesPeriod=timeouts.heartbeat_interval_ms / 1000,
            leaderFallbackTimeout=timeouts.quorum_contact_ms / 1000,
            raftMinTimeout=_DISABLED_TIMEOUT_S,
            raftMaxTimeout=2 * _DISABLED_TIMEOUT_S,
            connectionTimeout=2 * _DISABLED_TIMEOUT_S,
            logCompactionMinEntries=2**62,
            logCompactionMinTime=2**62,
        )
        # An observer has a core as well: once it is nominated, it must vote for a leader that already knows it as a
        # voter. It never campaigns, and members that do not know it as a voter do not count it.
        others = [self._node(peer) for peer in voters if peer != member]
        self._raft = LibraryRaft(self._node(member), others, conf, nodeClass=LibraryNode, transport=self._transport)

    def _node(self, member: str) -> LibraryNode:
        node = self._nodes.get(member)
        if node is None:
            node = self._nodes[member] = LibraryNode(member)
        return node

    @property
    def term(self) -> int:
        """The current term."""
        return int(self._raft.raftCurrentTerm)

    @property
    def is_leader(self) -> bool:
        """This node believes to be the leader, and a majority has answered within `quorum_contact_ms`."""
        return bool(self._raft._isLeader())

    @property
    def leader(self) -> str:
        """The leader of the current term, "" if unknown."""
        leader = self._raft._getLeader()
        return "" if leader is None else str(leader.id)

    @property
    def commit_index(self) -> int:
        """Index of the last entry that this node knows to be committed."""
        return int(self._raft.raftLastApplied) + self._log.library_offset

    @property
    def voters(self) -> frozenset[str]:
        """The voters, including this node if it is one."""
        if self._voters[0] != self._log.conf_version:
            self._voters = (self._log.conf_version, self._self_if_voter | {peer.id for peer in self._raft.otherNodes})
        return self._voters[1]

    @property
    def needs_tick(self) -> bool:
        """The library has work left for the next `tick`."""
        return bool(self._ticks_due)

    def _request_tick(self) -> None:
        """Make the next `tick` run the library, even if no interval has passed.

        The only voter needs two ticks: the first appends an entry, the second commits it. Otherwise the responses of
        other voters cause the second one.
        """
        self._ticks_due = max(self._ticks_due, 1 if self.voters - self._self_if_voter else 2)

    def on_connected(self, peer: str) -> None:
        """Start to send to a peer."""
        self._request_tick()
        self._connected.add(peer)
        self._transport._onNodeConnected(self._node(peer))
        if self._replicator is not None:
            self._replicator.on_connected(peer)

    def on_disconnected(self, peer: str) -> None:
        """Send nothing more to a peer."""
        self._connected.discard(peer)
        self._transport._onNodeDisconnected(self._node(peer))
        if self._replicator is not None:
            self._replicator.on_disconnected(peer, voter=peer in self.voters)

    def propose(self, entry: Entry) -> None:
        """Queue an entry as leader. It gets index, term and timestamp when the next tick appends it to the log."""
        self._request_tick()
        self._raft.append(_encoder.encode(entry))
        self.expedite(entry.node)

    def expedite(self, peer: str) -> None:
        """As leader: a caller on the peer's node waits, so its entries must not wait for a round of the observers."""
        if self._replicator is not None:
            self._replicator.expedite(peer)

    def propose_conf_change(self, entry: Entry) -> None:
        """Queue a change of the voters. It takes effect when the next tick appends it to the log."""
        assert entry.change is not None
        self._request_tick()
        node = LibraryNode(entry.change.member)
        node.pending_entry = _encoder.encode(entry)
        if entry.change.kind == "promote":
            self._raft.addNodeToCluster(node)
        else:
            self._raft.removeNodeFromCluster(node)

    def match_indexes(self) -> dict[str, int]:
        """As leader: the index up to which each peer's log is known to be equal. Unknown peers are missing."""
        return {} if self._replicator is None else self._replicator.match_indexes()

    def tick(self, now_ms: int) -> None:
        """Append queued entries, commit and campaign, if there is anything to do or the interval is over. Replicate."""
        last_index = self._log.last_index
        if self._ticks_due or now_ms >= self._next_tick_ms:
            self._ticks_due, self._next_tick_ms = max(0, self._ticks_due - 1), now_ms + self._tick_interval_ms
            self._raft.doTick(0)
            self._raft.forget_campaign()
        if not self.is_leader:
            self._replicator = None
            return
        if self._replicator is None or self._replicator.term != self.term:
            self._replicator = Replicator(
                self.term,
                self._log,
                self._connected,
                heartbeat_ms=self._timeouts.heartbeat_interval_ms,
                observer_heartbeat_ms=self._timeouts.observer_heartbeat_ms,
                send=self._send,
                on_needs_snapshot=self._on_needs_snapshot,
            )
        has_new_entries = self._log.last_index > last_index
        self._replicator.send_urgent(self._durable_commit_index, now_ms, has_new_entries=has_new_entries)

    def serve_observers(self, now_ms: int) -> int | None:
        """As leader: send to the observers whose turn it is. Returns when to send again; None on other nodes."""
        if self._replicator is None or not self.is_leader:
            return None
        committed = self._durable_commit_index
        self._replicator.send_round(committed, now_ms)
        return self._replicator.next_due_ms(committed)

    @property
    def _durable_commit_index(self) -> int:
        """The commit index that peers may know. The library of the only voter commits an entry before its flush."""
        return min(self.commit_index, self._log.flushed_index)

    def campaign(self) -> None:
        """Campaign at the next tick. The library does so when its leader, known or not, tells it to."""
        self._request_tick()
        message = {"type": "timeout_now", "term": self.term}
        self._transport._onMessageReceived(self._raft._getLeader(), message)

    def transfer_leadership(self, peer: str) -> bool:
        """Tell a voter to campaign. Returns False, and does nothing, while its log is not equal to this one."""
        results: list[int] = []
        self._raft.transferLeadership(self._node(peer), lambda _, reason: results.append(reason))
        return results == [FAIL_REASON.SUCCESS]

    def step_down(self, term: int) -> bool:
        """Enter a higher term as follower, without a vote. Returns what `step` returns."""
        message = {"type": "request_vote", "term": term, "last_log_index": -(2**62), "last_log_term": -1}
        return self._receive("", message)

    def step(self, peer: str, body: CoreMessage) -> bool:
        """Handle a message that `check_message` has accepted.

        Returns True if the caller must create a new core (see `RaftLog.restore_unconflicted`).
        """
        if isinstance(body, AppendResponse):
            if self._replicator is not None:
                self._replicator.on_response(peer, body)
            if peer not in self.voters:
                return False
        return self._receive(peer, self._to_library(body))

    def _receive(self, peer: str, message: dict[str, Any]) -> bool:
        self._ticks_due = max(self._ticks_due, 1)
        try:
            self._transport._onMessageReceived(self._node(peer), message)
        finally:
            needs_new_core = self._log.restore_unconflicted()
        return needs_new_core

    def _to_library(self, body: CoreMessage) -> dict[str, Any]:
        offset = self._log.library_offset
        match body:
            case AppendEntries(term, prev_index, prev_term, commit_index, wire_entries):
                first_index = prev_index - offset + 1
                entries = [(entry.data, index, entry.term) for index, entry in enumerate(wire_entries, first_index)]
                return {
                    "type": "append_entries",
                    "term": term,
                    "commit_index": commit_index - offset,
                    "entries": entries,
                    "prevLogIdx": prev_index - offset,
                    "prevLogTerm": prev_term,
                }
            case AppendResponse(next_index, success, reset):
                return {
                    "type": "next_node_idx",
                    "next_node_idx": next_index - offset,
                    "success": success,
                    "reset": reset,
                }
            case VoteRequest(term, last_index, last_term):
                return {
                    "type": "request_vote",
                    "term": term,
                    "last_log_index": last_index - offset,
                    "last_log_term": last_term,
                }
            case VoteResponse(term):
                return {"type": "response_vote", "term": term}
            case TimeoutNow(term):
                return {"type": "timeout_now", "term": term}
