"""Handles transport events and peer messages."""

from __future__ import annotations

import msgspec

from girginosvm.raft import messages
from girginosvm.raft.consensus import message_filter
from girginosvm.raft.consensus.message_filter import NodeView, check_message, misses_demotion
from girginosvm.raft.consensus.pysyncobj_patch import decode_entry
from girginosvm.raft.leadership import Leadership
from girginosvm.raft.log.raft_log import LogConflict
from girginosvm.raft.messages import (
    AppendEntries,
    AppendResponse,
    CoreMessage,
    Frame,
    TimeoutNow,
    VoteResponse,
)
from girginosvm.raft.node_parts import NodeParts
from girginosvm.raft.transport.network import MessageReceived, PeerConnected, PeerDisconnected, TransportEvent


class MessageHandler:
    """Gives each event to the parts of the node that it concerns.

    Messages of the Raft paper go to the core, but only if `check_message` accepts them.
    """

    def __init__(self, parts: NodeParts, leadership: Leadership) -> None:
        self._parts, self._leadership = parts, leadership
        self._votes_received: tuple[int, set[str]] = (0, set())  # term, and voters that voted for this node in it
        self.observer_acks = 0  # counts the acknowledgements of peers without a vote

    def handle(self, event: TransportEvent, now_ms: int) -> None:
        """Handle one event. Raises `LogConflict` if a message proves that two members contradict each other."""
        match event:
            case PeerConnected(peer):
                self._on_connected(peer)
            case PeerDisconnected(peer, process_gone):
                self._on_disconnected(peer, now_ms, process_gone=process_gone)
            case MessageReceived(peer, data):
                self._parts.peer_activity.on_message(peer, now_ms)
                self._parts.peers.on_message(peer)
                try:
                    frame = messages.decode(data)
                except messages.UnknownMessage as error:
                    self._parts.logger.debug("raft.message-unknown", peer=peer, reason=str(error))
                except messages.MalformedMessage as error:
                    self._parts.network.disconnect(peer, str(error))
                else:
                    self._on_message(peer, frame, now_ms)

    def votes_received(self) -> list[str]:
        """The other members that have voted for this node in the present term."""
        term, voters = self._votes_received
        return sorted(voters) if term == self._parts.core.term else []

    def _on_connected(self, peer: str) -> None:
        parts, core = self._parts, self._parts.core
        parts.outbox.on_connection_change(peer)
        parts.peers.on_connected(peer, core.commit_index)
        core.on_connected(peer)
        if peer == core.leader:
            for batch in parts.proposals.in_flight(core.term):
                parts.send(peer, batch.to_message(retry=True))

    def _on_disconnected(self, peer: str, now_ms: int, *, process_gone: bool) -> None:
        parts, core = self._parts, self._parts.core
        parts.peers.on_disconnected(peer)
        parts.outbox.on_connection_change(peer)
        parts.deferred_acks.on_disconnected(peer)
        parts.snapshots.sender.on_disconnected(peer)
        core.on_disconnected(peer)
        parts.read_requests.on_disconnected(peer)
        if peer == self._leadership.transferred_from:
            self._leadership.transferred_from = ""  # it has handed over to stop, and may lead again when it is back
        if process_gone and peer == core.leader and not core.is_leader:
            parts.election.on_leader_connection_reset(now_ms)

    def _on_message(self, peer: str, frame: Frame, now_ms: int) -> None:
        parts, core = self._parts, self._parts.core
        if parts.peers.is_removed(peer) and not isinstance(frame.body, AppendResponse):
            return
        is_current = frame.term == core.term
        match frame.body:
            case AppendEntries() | AppendResponse():  # nearly all messages
                self._filter_message(peer, frame, now_ms)
            case messages.PreVoteRequest():
                parts.send_all(self._leadership.on_pre_vote_request(peer, frame.body, now_ms))
            case messages.PreVoteResponse(nonce) if peer in core.voters and not core.is_leader:
                self._leadership.on_pre_vote(peer, nonce, now_ms)
            case messages.LeadershipCheck(nonce) if is_current and peer == core.leader:
                parts.send(peer, messages.LeadershipAck(nonce))
            case messages.LeadershipAck(nonce) if is_current and peer in core.voters:
                parts.send_all(parts.read_requests.on_leadership_ack(core, peer, nonce))
            case messages.ForwardedBatch():
                parts.send_all(parts.leader_state.on_forwarded_batch(core, peer, frame.body))
            case messages.BatchRejected(batch_id):
                parts.proposals.on_rejected(batch_id)
            case messages.ReadIndexRequest(nonce):
                parts.read_requests.on_request(core, parts.log, peer, nonce)
                core.expedite(peer)
            case messages.ReadIndexResponse(nonce, index) if peer == core.leader:
                parts.read_requests.on_read_index(nonce, index)
            case messages.SilenceRequest():
                parts.silence_requests.on_request(peer, frame.body)
            case messages.SilenceResponse() if peer == core.leader:
                parts.silence_requests.on_response(frame.body)
            case messages.MemberList():
                if not core.is_leader:
                    parts.peers.on_member_list(peer, frame.body)
            case messages.SnapshotOffer():
                is_from_leader = is_current and peer == core.leader
                parts.snapshot_coordinator.on_offer(
                    peer, frame.body, core.commit_index, now_ms, is_leader=is_from_leader
                )
            case messages.SnapshotRequest(index):
                parts.snapshot_coordinator.on_request(peer, index, core.commit_index, now_ms)
            case messages.Declined(message):
                if not parts.apply_loop.halt_reason:  # a leader that cannot apply continues to offer leadership
                    parts.leader_state.on_declined(peer, message)
                parts.snapshot_coordinator.on_declined(peer, message, now_ms)
            case messages.SnapshotChunkRequest():
                parts.snapshots.sender.on_chunk_request(peer, frame.body, now_ms)
            case messages.SnapshotChunk():
                parts.snapshots.receiver.on_chunk(peer, frame.body, now_ms)
            case _:
                self._filter_message(peer, frame, now_ms)

    def _filter_message(self, peer: str, frame: Frame, now_ms: int) -> None:
        """Pass a message to the core if `check_message` accepts it."""
        parts = self._parts
        view = self._node_view(now_ms)
        if isinstance(frame.body, messages.HigherTerm) and misses_demotion(parts.core, parts.log, peer):
            view = msgspec.structs.replace(view, voters=view.voters | {peer})
        match check_message(view, peer, frame):
            case message_filter.Accept(body):
                self._step_core(peer, body, now_ms)
            case message_filter.Defer(ack):
                parts.deferred_acks.add(peer, frame.term, ack)
                parts.core_holder.step(peer, AppendResponse(ack.next_index, False, False))
            case message_filter.StepDown(term):
                parts.logger.info("raft.stepped-down", term=term, told_by=peer)
                parts.core.step_down(term)
            case message_filter.Reply(body):
                parts.send(peer, body)
            case message_filter.Fatal(reason):
                raise LogConflict(reason)
            case message_filter.Drop(reason):
                parts.logger.debug("raft.dropped", peer=peer, message=type(frame.body).__name__, reason=reason)

    def _node_view(self, now_ms: int) -> NodeView:
        parts, core = self._parts, self._parts.core
        if self._votes_received[0] != core.term:
            self._votes_received = (core.term, set())
        leader_alive = core.is_leader or parts.election.leader_alive(now_ms - parts.heartbeat_delay_ms(parts.member))
        votes_received = self._votes_received[1]
        return NodeView.of(parts.member, core, parts.log, leader_alive=leader_alive, votes_received=votes_received)

    def _step_core(self, peer: str, body: CoreMessage, now_ms: int) -> None:
        parts = self._parts
        match body:
            case VoteResponse(term, log_time_ms):
                self._votes_received[1].add(peer)
                parts.log_clock.on_vote(term, peer, log_time_ms)
            case AppendEntries():
                parts.election.on_leader_message(now_ms)
                parts.peer_activity.on_leader_contact(now_ms, peer)
            case AppendResponse(success=True) if parts.outbox.must_hold_back(peer, parts.core.commit_index):
                # The core believes that it has sent the entries which the outbox withholds.
                body = msgspec.structs.replace(body, reset=True)
            case TimeoutNow():
                if not self._leadership.on_timeout_now(peer, now_ms):
                    parts.send(peer, messages.declined(TimeoutNow))
                    return
        parts.core_holder.step(peer, body)
        if isinstance(body, AppendResponse) and peer not in parts.core.voters:
            self.observer_acks += 1
        elif isinstance(body, AppendEntries) and body.entries:
            last_index = body.prev_index + len(body.entries)
            if last_index == parts.log.last_index:  # after old entries that came again, log time would go back
                parts.log_clock.on_entry(decode_entry(body.entries[-1].data[1:]).timestamp_ms)
