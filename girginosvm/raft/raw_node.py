"""The Raft protocol of one node: `RawNode.step` processes messages, timers and finished disk work.

`RawNode` has no thread, socket or clock of its own. `ClusterNode` runs it in the event loop, the simulator in virtual
time.

When a message leaves (`Outbox`):

* entries and heartbeats: at once, while the leader's own flush is running, if their term is on disk;
* votes, vote requests and acknowledgements: after the flush of the records that they depend on.

An entry is applied, and its callers get their results, when it is committed and on this node's own disk.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Final

from girginosvm.core.clock import Clock, RandomSource
from girginosvm.core.errors import OutcomeUnknown, Unavailable
from girginosvm.core.log_entries import ApplyResult, ConfChange, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.apply.apply_thread import Applier
from girginosvm.raft.apply.snapshot_files import SnapshotStore
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.consensus.core import RaftCore, Timeouts
from girginosvm.raft.consensus.proposals import Proposal, ResultCallback
from girginosvm.raft.consensus.read_index import ReadCallback
from girginosvm.raft.consensus.silence_requests import SilenceCallback
from girginosvm.raft.leaderless_log import LeaderlessLog
from girginosvm.raft.leadership import Leadership
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_writer import JournalWriter
from girginosvm.raft.log.raft_log import LogConflict
from girginosvm.raft.message_handler import MessageHandler
from girginosvm.raft.node_parts import InitialState, NodeParts
from girginosvm.raft.transport.network import Network, TransportEvent

READ_TIMEOUT_MS: Final = 2000


class RawNode:
    """A voter or an observer.

    `on_applied` is called for each applied entry, `on_snapshot_installed` when a snapshot has replaced entries.
    `command_reject_reason` tells why a command of a peer cannot be applied, "" if it can.
    """

    def __init__(
        self,
        start: InitialState,
        journal: Journal,
        journal_writer: JournalWriter,
        applier: Applier,
        snapshot_store: SnapshotStore,
        network: Network,
        clock: Clock,
        random_source: RandomSource,
        logger: Logger,
        *,
        timeouts: Timeouts | None = None,
        retention: Retention | None = None,
        on_applied: Callable[[Entry, ApplyResult], None] = lambda entry, result: None,
        on_snapshot_installed: Callable[[], None] = lambda: None,
        command_reject_reason: Callable[[bytes], str] = lambda command: "",
    ) -> None:
        self.stop_reason = ""
        self._parts = parts = NodeParts(
            start,
            journal,
            journal_writer,
            applier,
            snapshot_store,
            network,
            clock,
            random_source,
            logger,
            timeouts=timeouts or Timeouts(),
            retention=retention or Retention(),
            on_applied=on_applied,
            on_snapshot_installed=on_snapshot_installed,
            command_reject_reason=command_reject_reason,
        )
        self._leadership = Leadership(parts)
        self._message_handler = MessageHandler(parts, self._leadership)
        self._leaderless_log = LeaderlessLog(parts, self._leadership, self._message_handler)
        self.member, self.timeouts, self.log = parts.member, parts.timeouts, parts.log
        self.proposals, self.election = parts.proposals, parts.election
        self.flush_progress, self.peer_activity = parts.flush_progress, parts.peer_activity

    # Requests of this node's callers.

    def propose(self, command: bytes, callback: ResultCallback) -> None:
        """Propose a command. `callback` gets its result once it is applied on this node, or a problem.

        After `NoQuorum` or `Unavailable` the command is certainly not applied. After `OutcomeUnknown` it may be.
        """
        if self.stop_reason or self.halt_reason:
            callback(
                Unavailable(
                    "halted",
                    phrase("this node has stopped: {stop_reason}", stop_reason=self.stop_reason or self.halt_reason),
                )
            )
        elif self._parts.apply_loop.needs_snapshot:
            callback(
                Unavailable(
                    "database-behind",
                    phrase(
                        "the change was not made, since this node is still copying the cluster's data: "
                        "{snapshot_wait_reason}",
                        snapshot_wait_reason=self.snapshot_wait_reason,
                    ),
                    retry_after_s=5,
                )
            )
        else:
            self.proposals.add(Proposal(command, callback, self._proposal_deadline_ms()))

    def read_index(self, callback: ReadCallback) -> None:
        """Call `callback` once a local read sees every write that was acknowledged before this call."""
        if self.stop_reason:
            callback(
                Unavailable("halted", phrase("this node has stopped: {stop_reason}", stop_reason=self.stop_reason))
            )
        else:
            self._parts.read_requests.add(callback, self._parts.clock.monotonic_ms() + READ_TIMEOUT_MS)

    def ask_silence(self, member: str, callback: SilenceCallback) -> None:
        """Call `callback` with the ms since the leader's last message from a member; 0 if no leader answers."""
        if self.stop_reason:
            callback(0)
        else:
            self._parts.silence_requests.add(member, callback, self._parts.clock.monotonic_ms())

    def propose_conf_change(self, change: ConfChange, callback: ResultCallback) -> None:
        """As leader: change the members. `callback` gets b"" once the change is committed, or a problem."""
        parts, proposal = self._parts, Proposal(b"", callback, self._proposal_deadline_ms())
        parts.leader_state.propose_conf_change(
            parts.core, parts.log, parts.proposals, proposal, change, parts.peers.connected
        )

    def _proposal_deadline_ms(self) -> int:
        return self._parts.clock.monotonic_ms() + self.timeouts.proposal_timeout_ms

    def transfer_leadership(self, peer: str) -> None:
        """As leader: transfer leadership to another voter. Otherwise nothing happens."""
        if self.core.is_leader and peer in self.core.voters - {self.member}:
            deadline_ms = self._parts.clock.monotonic_ms() + self.timeouts.min_election_ms
            self._parts.send_all(self._parts.leader_state.start_transfer(peer, deadline_ms))

    def replace_database(self, source: str, callback: ResultCallback) -> None:
        """Replace the database by a snapshot of the member `source`. `callback` gets b"" after that, or a problem.

        The journal stays, and with it the vote and all entries that this node has acknowledged.
        """

        def on_end(failure: str) -> None:
            if self.stop_reason:  # the next start installs a snapshot that has arrived completely
                detail = phrase("the Raft service stopped before the result was known")
                callback(OutcomeUnknown("connection-lost", detail))
            else:
                detail = phrase("the database was not replaced: {reason}", reason=failure)
                callback(Unavailable("database-not-replaced", detail) if failure else b"")

        if self.stop_reason:
            callback(
                Unavailable("halted", phrase("this node has stopped: {stop_reason}", stop_reason=self.stop_reason))
            )
        else:
            self._parts.snapshot_coordinator.replace_database(source, on_end, self._parts.clock.monotonic_ms())

    # State of this node.

    @property
    def core(self) -> RaftCore:
        """The present core. It may be replaced in every step, so do not keep it."""
        return self._parts.core

    @property
    def applied_index(self) -> int:
        """Index of the last entry that the database contains."""
        return self._parts.apply_loop.applied_index

    @property
    def halt_reason(self) -> str:
        """Why this node cannot apply entries any more; "" if it can."""
        return self._parts.apply_loop.halt_reason

    @property
    def snapshot_wait_reason(self) -> str:
        """Which compacted entries the database lacks, and from where a snapshot comes; "" if it lacks none."""
        return self._parts.snapshot_coordinator.wait_reason

    @property
    def role(self) -> str:
        """`leader`, `follower`, `observer` or `stopped`."""
        if self.stop_reason:
            return "stopped"
        if self.member not in self.core.voters:
            return "observer"
        return "leader" if self.core.is_leader else "follower"

    @property
    def connected_peers(self) -> tuple[str, ...]:
        """Members with an open connection to this node."""
        return () if self.stop_reason else tuple(sorted(self._parts.peers.connected))

    @property
    def transferred_from(self) -> str:
        """As leader: the member that transferred leadership to this node, "" if none did."""
        return self._leadership.transferred_from

    @property
    def last_timestamp_ms(self) -> int:
        """Timestamp of the newest entry that this node knows."""
        return self._parts.log_clock.last_timestamp_ms

    def are_idle_acks(self, events: Sequence[TransportEvent]) -> bool:
        """These events were acknowledgements of observers, for which nothing waits. More of them will follow."""
        return len(events) == self._message_handler.observer_acks > 0 and self.applied_index == self.log.last_index

    # The protocol.

    def step(self, events: Iterable[TransportEvent]) -> int:
        """Process transport events, run what is due, and queue outgoing messages.

        Returns the monotonic time in ms of the next call. Call earlier when an event arrives, a worker thread finishes
        or a request was queued. Never waits for disk or network. Call it in one thread only.

        The order matters:

        1. Learn what the disk has flushed, and send the messages that waited for it.
        2. Handle all events. Messages that have already arrived must count before any timeout does.
        3. Update connections, and count acknowledgements that waited for this node's own flush.
        4. Check the election timeout.
        5. Send proposals to the leader, which may be this node.
        6. Let the core append, commit and replicate.
        7. Apply committed entries, answer reads, and fail proposals that have waited too long.
        8. Start the next flush, with all records of the steps before.
        9. Send to observers, for which no caller waits, and the other messages that do not wait for that flush.

        See `stop` for the errors that stop the node.
        """
        parts, now_ms = self._parts, self._parts.clock.monotonic_ms()
        if self.stop_reason:
            parts.network.set_members(ConfState(()), frozenset())  # the step that stopped may have set other members
            return now_ms + self.timeouts.heartbeat_interval_ms
        send_due_ms = None
        try:
            parts.flush_progress.collect(now_ms)
            parts.outbox.send_ready()
            self._message_handler.observer_acks = 0
            for event in events:
                self._message_handler.handle(event, now_ms)
            parts.peers.tick(parts.core, now_ms, parts.outbox.told_commit_index)
            parts.deferred_acks.release(parts.core, parts.log)
            parts.send_all(self._leadership.tick(now_ms))
            self._send_proposals(now_ms)
            parts.core_holder.tick(now_ms, parts.leader_state)
            self._leadership.check_role(now_ms)
            self._tick_apply(now_ms)
            self._tick_reads(now_ms)
            parts.proposals.expire(now_ms)
            parts.flush_progress.start_next(now_ms)
            send_due_ms = parts.core.serve_observers(now_ms)
            if parts.core.is_leader:
                self.peer_activity.on_leader_contact(now_ms)
            self._leaderless_log.tick(now_ms)
        except LogConflict as error:
            self.stop(str(error))
        except OSError as error:  # from `flush_progress`: the transport handles its own errors
            self.stop(f"cannot write the Raft log: {error}")
        else:
            parts.outbox.send_ready()
        return parts.outbox.next_deadline_ms(self._next_deadline_ms(now_ms, send_due_ms))

    def stop(self, reason: str, *, error: bool = True) -> None:
        """Close and refuse all connections, and fail all callers. Only a restart ends this. The first reason stays.

        What may stop a node depends on what has failed:

        * the address, connection, certificate or message of one peer: close that connection, and retry later;
        * the snapshot of a peer: log it, and retry later;
        * applying an entry: apply no more (`halt_reason`), but continue to vote and to store entries;
        * the journal's disk, or a contradiction in the log (`LogConflict`): stop;
        * an unexpected exception: stop, because the node's state is unknown. `ClusterNode` does this.
        """
        if self.stop_reason:
            return
        self.stop_reason = reason
        parts = self._parts
        if error:
            parts.logger.error("raft.stopped", reason=reason)
        for peer in sorted(parts.peers.connected):
            parts.network.disconnect(peer, "this node has stopped")
        parts.network.set_members(ConfState(()), frozenset())
        problem = Unavailable("halted", phrase("this node has stopped: {reason}", reason=reason))
        parts.proposals.fail_all(problem, reason)
        parts.read_requests.fail_all(problem)
        parts.silence_requests.end_all()
        parts.snapshot_coordinator.end_replacement(reason)

    @property
    def _can_send_proposals(self) -> bool:
        parts = self._parts
        if not parts.proposals.can_send or parts.leader_state.is_transferring:
            return False
        leader = parts.core.leader
        return leader == self.member or (bool(leader) and parts.peers.has_accepted_us(leader))

    def _send_proposals(self, now_ms: int) -> None:
        """Send waiting proposals to the leader, or append them if this node leads."""
        parts, core = self._parts, self._parts.core
        parts.send_all(parts.leader_state.tick_transfer(core, now_ms))
        if not self._can_send_proposals:
            return
        leader = core.leader
        while (batch := parts.proposals.next_batch(core.term)) is not None:
            if leader == self.member:
                parts.leader_state.append_batch(core, self.member, batch.batch_id, batch.command_bytes())
            else:
                parts.send(leader, batch.to_message())

    def _tick_apply(self, now_ms: int) -> None:
        parts = self._parts
        if parts.apply_loop.tick(parts.core, parts.peers.connected, now_ms):  # a snapshot has replaced the log
            parts.core_holder.sync_voters(rebuild=True)
            parts.peers.update_connections(parts.core.commit_index)
        if self.halt_reason and parts.core.is_leader:
            parts.send_all(parts.leader_state.resign(parts.core, now_ms, self.timeouts.min_election_ms))
        if parts.apply_loop.backlog_reason:
            self.stop(parts.apply_loop.backlog_reason)
        else:
            parts.snapshot_coordinator.tick(parts.peers.connected, parts.core.leader, now_ms)

    def _tick_reads(self, now_ms: int) -> None:
        parts = self._parts
        outgoing = parts.read_requests.tick(
            parts.core, parts.log, parts.peers.connected, now_ms, applied_index=self.applied_index
        )
        parts.send_all(outgoing)

        def silent_ms(member: str) -> int:
            return self.peer_activity.known_silence_ms(member, now_ms, parts.heartbeat_delay_ms(member))

        parts.send_all(parts.silence_requests.tick(parts.core, parts.peers.connected, now_ms, silent_ms))

    def _next_deadline_ms(self, now_ms: int, send_due_ms: int | None) -> int:
        if self._can_send_proposals:  # this step has applied a batch for which they waited
            return now_ms
        if send_due_ms is not None:  # this node leads
            return now_ms + 1 if self.core.needs_tick else max(now_ms + 1, send_due_ms)
        next_heartbeat_ms = now_ms + self.timeouts.heartbeat_interval_ms
        if self.member not in self.core.voters:  # it never campaigns, so its election deadline may be long past
            return next_heartbeat_ms
        return max(now_ms + 1, min(self.election.deadline_ms, next_heartbeat_ms))
