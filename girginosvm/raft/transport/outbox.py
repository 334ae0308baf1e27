"""Sends messages to peers, each as soon as the local disk holds what the message promises.

* Entries and heartbeats leave if their term is on disk: after a power loss, a node that has lost its vote could help to
  elect a second leader in the same term. Entries leave at once; heartbeats at the end of the step, after the flush and
  the applying have been started: callers wait for those, but not for a heartbeat.
* A new commit index is sent with the next entries. It waits for them at most 2 ms, and not at all if a caller on the
  peer's node waits for it: each message costs both sides a step.
* Votes, vote requests and acknowledgements wait for the write batch that they depend on.
* The commit index is never higher than what this node's own disk holds.

A repeated acknowledgement is sent only if the last one is 50 ms old: each costs the leader a step, and the leader needs
one every 350 ms.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Set
from typing import Final

import msgspec

from girginosvm.core.clock import Clock
from girginosvm.raft import messages
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import AppendEntries, AppendResponse, Message, VoteRequest, VoteResponse
from girginosvm.raft.transport.network import Network

_SENT_AFTER_FLUSH: Final = (AppendResponse, VoteRequest, VoteResponse)
_ACK_REPEAT_MS: Final = 50
_PARTIAL_ACK_MS: Final = 20  # flush time after which the peer gets an acknowledgement of what is on disk already
_COMMIT_DELAY_MS: Final = 2


class _Heartbeat(msgspec.Struct, frozen=True):
    """A message without entries: a heartbeat, or a new commit index. Sent at `due_ms`."""

    term: int
    data: bytes
    due_ms: int


class Outbox:
    """The outgoing messages of one node. `connected` is the set of connected peers, which `Peers` maintains."""

    def __init__(self, log: RaftLog, network: Network, clock: Clock, connected: Set[str]) -> None:
        self._log = log
        self._network = network
        self._clock = clock
        self._connected = connected
        self._waiting_for_flush: deque[tuple[int, str, bytes]] = deque()  # required batch, peer, message
        self._heartbeats: dict[str, _Heartbeat] = {}
        self._sent_commit_index: dict[str, tuple[int, int]] = {}  # peer -> term, commit index
        self._last_ack: dict[str, tuple[int, int, int]] = {}  # peer -> term, next index, time
        self._delayed_acks: dict[str, tuple[int, int, int]] = {}  # the same for acknowledgements that wait for a flush
        self.transfer_deadline_ms = -1  # until then this node campaigns because the leader has asked for it

    def send(self, term: int, committed: int, peer: str, body: Message) -> None:
        """Send a message of `term` as soon as it is safe."""
        match body:
            case AppendEntries() if self._log.flushed_term < body.term:
                return
            case AppendEntries():
                self._send_append(term, peer, self._sendable_part(peer, committed, body))
                return
            case AppendResponse(next_index, True) if self._is_duplicate_ack(term, peer, next_index):
                return
            case AppendResponse(next_index, True) if (
                next_index - 1 > self._log.flushed_index and self._log.flushed_term == term
            ):
                self._delayed_acks.setdefault(peer, (term, next_index, self._clock.monotonic_ms()))
            case AppendResponse(next_index, _, True) if next_index <= self._log.last_index:
                # The logs differ only after the commit index, and rarely within a term (Raft paper, section 5.3). So go
                # back a whole term instead of one entry, but not to entries that the leader may have compacted.
                body = AppendResponse(max(committed + 1, self._log.first_index_of_term(next_index)), False, True)
            case VoteRequest() if self._clock.monotonic_ms() < self.transfer_deadline_ms:
                body = msgspec.structs.replace(body, leadership_transfer=True)
        if isinstance(body, _SENT_AFTER_FLUSH):
            # Encoded now with the current term: the message must not count in a later one.
            self._waiting_for_flush.append((self._log.required_batch, peer, messages.encode(term, body)))
        else:
            self.send_commit_index_now(peer)
            self._send_message(term, peer, body)

    def _send_append(self, term: int, peer: str, body: AppendEntries) -> None:
        commit_index = min(body.commit_index, self._log.flushed_index)
        body = msgspec.structs.replace(body, commit_index=commit_index)
        replaced = self._heartbeats.pop(peer, None)  # the new message contains the same and more
        if body.entries:
            self._sent_commit_index[peer] = (term, commit_index)
            self._send_message(term, peer, body)
            return
        sent_term, sent_commit_index = self._sent_commit_index.get(peer, (0, 0))
        now = self._clock.monotonic_ms()
        due_ms = now + _COMMIT_DELAY_MS if sent_term == term and sent_commit_index < commit_index else now
        if replaced is not None:
            due_ms = min(due_ms, replaced.due_ms)
        self._sent_commit_index[peer] = (term, commit_index)
        self._heartbeats[peer] = _Heartbeat(term, messages.encode(term, body), due_ms)

    def must_hold_back(self, peer: str, committed: int) -> bool:
        """The newest membership change and the entries after it are not sent to `peer` yet.

        * No peer receives the change before it is on this node's own disk: after a power loss, a member whose vote it
          removes could be the only one that has it.
        * The member whose vote it removes receives it when it is committed: with the longest log it would reject all
          other candidates, and by that log it may not be a candidate itself (Raft thesis, section 4.2.2).
        """
        conf_index = self._log.conf_index
        return conf_index > self._log.flushed_index or (conf_index > committed and self._log.demotes(peer))

    def _sendable_part(self, peer: str, committed: int, body: AppendEntries) -> AppendEntries:
        """The part of `body` that may be sent now. At least a heartbeat remains, or the followers would elect another
        leader."""
        if not self.must_hold_back(peer, committed):
            return body
        last_index = self._log.conf_index - 1
        if body.prev_index <= last_index:
            return msgspec.structs.replace(body, entries=body.entries[: last_index - body.prev_index])
        last_term = self._log.term_at(last_index)
        assert last_term is not None  # only committed and flushed entries are compacted
        return msgspec.structs.replace(body, prev_index=last_index, prev_term=last_term, entries=())

    def _is_duplicate_ack(self, term: int, peer: str, next_index: int) -> bool:
        now = self._clock.monotonic_ms()
        last_ack = self._last_ack.get(peer)
        if last_ack is not None and last_ack[:2] == (term, next_index) and now - last_ack[2] < _ACK_REPEAT_MS:
            return True
        self._last_ack[peer] = (term, next_index, now)
        return False

    def on_connection_change(self, peer: str) -> None:
        """The peer was connected or disconnected: messages over the previous connection may be lost."""
        for state in (self._last_ack, self._delayed_acks, self._heartbeats, self._sent_commit_index):
            state.pop(peer, None)

    def told_commit_index(self, peer: str) -> int:
        """The commit index that was last sent to the peer; 0 while a newer one waits."""
        return 0 if peer in self._heartbeats else self._sent_commit_index.get(peer, (0, 0))[1]

    def send_commit_index_now(self, peer: str) -> None:
        """Do not delay the commit index: a caller on the peer's node waits for it."""
        heartbeat = self._heartbeats.get(peer)
        if heartbeat is not None:
            self._heartbeats[peer] = msgspec.structs.replace(heartbeat, due_ms=0)

    def send_ready(self) -> None:
        """Send, in order, the messages whose batch is on disk, and the heartbeats that are due."""
        while self._waiting_for_flush and self._waiting_for_flush[0][0] <= self._log.flushed_batch:
            _, peer, data = self._waiting_for_flush.popleft()
            self._delayed_acks.pop(peer, None)
            self._send_if_connected(peer, data)
        if not (self._heartbeats or self._delayed_acks):
            return
        now = self._clock.monotonic_ms()
        for peer in [peer for peer, heartbeat in self._heartbeats.items() if heartbeat.due_ms <= now]:
            heartbeat = self._heartbeats.pop(peer)
            if heartbeat.term == self._log.hard_state.term:
                self._send_if_connected(peer, heartbeat.data)
        for peer, (term, next_index, since_ms) in list(self._delayed_acks.items()):
            if now - since_ms >= _PARTIAL_ACK_MS:
                del self._delayed_acks[peer]
                if term == self._log.hard_state.term:
                    # The disk is slow, but this node is alive and has a part. Not more than the leader has sent: the
                    # rest of this log may come from another leader.
                    flushed = AppendResponse(min(next_index, self._log.flushed_index + 1), True, False)
                    self._send_message(term, peer, flushed)

    def next_deadline_ms(self, maximum_ms: int) -> int:
        """When `send_ready` must be called again without other events, at most `maximum_ms`."""
        heartbeats = (heartbeat.due_ms for heartbeat in self._heartbeats.values())
        delayed_acks = (since_ms + _PARTIAL_ACK_MS for *_, since_ms in self._delayed_acks.values())
        return min([maximum_ms, *heartbeats, *delayed_acks])

    def _send_if_connected(self, peer: str, data: bytes) -> None:
        if peer in self._connected:
            self._network.send(peer, data)

    def _send_message(self, term: int, peer: str, body: Message) -> None:
        self._send_if_connected(peer, messages.encode(term, body))
