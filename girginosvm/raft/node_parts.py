"""The parts of a node, and how they are connected."""

from __future__ import annotations

from collections.abc import Callable, Iterable

import msgspec

from girginosvm.core.clock import Clock, RandomSource
from girginosvm.core.log_entries import ApplyResult, Entry
from girginosvm.core.logger import Logger
from girginosvm.raft.apply.apply_loop import ApplyCallbacks, ApplyLoop, Retention
from girginosvm.raft.apply.apply_thread import Applier
from girginosvm.raft.apply.snapshot_coordinator import SnapshotCoordinator
from girginosvm.raft.apply.snapshot_files import SnapshotStore
from girginosvm.raft.apply.snapshot_transfer import SnapshotTransfer
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.consensus.core import RaftCore, Timeouts
from girginosvm.raft.consensus.election import LOWEST_RANK, ElectionTimer
from girginosvm.raft.consensus.leader import LeaderState
from girginosvm.raft.consensus.message_filter import DeferredAcks
from girginosvm.raft.consensus.proposals import ProposalQueue
from girginosvm.raft.consensus.read_index import ReadRequests
from girginosvm.raft.consensus.silence_requests import SilenceRequests
from girginosvm.raft.core_holder import CoreHolder
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_writer import FlushProgress, JournalWriter
from girginosvm.raft.log.log_clock import LogClock
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import Message, Outgoing, VoteResponse
from girginosvm.raft.status import PeerActivity
from girginosvm.raft.transport.network import Network
from girginosvm.raft.transport.outbox import Outbox
from girginosvm.raft.transport.peers import Peers


class InitialState(msgspec.Struct, frozen=True):
    """The state with which a node starts."""

    member: str
    conf_state: ConfState  # when this node joined; used if the journal contains none
    applied_index: int
    last_timestamp_ms: int
    halt_reason: str = ""  # why this node cannot apply entries


class NodeParts:
    """Creates the parts of a `RawNode`, and passes on what one part has to tell others.

    The arguments are those of `RawNode`.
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
        timeouts: Timeouts,
        retention: Retention,
        on_applied: Callable[[Entry, ApplyResult], None],
        on_snapshot_installed: Callable[[], None],
        command_reject_reason: Callable[[bytes], str],
    ) -> None:
        journal.check_not_behind(start.applied_index)
        self.member, self.timeouts = start.member, timeouts
        self.network, self.clock, self.logger = network, clock, logger
        self.peer_activity = PeerActivity(clock.monotonic_ms())
        self.log_clock = LogClock(clock, start.last_timestamp_ms)
        self.log = RaftLog.from_journal(
            journal,
            node=start.member,
            next_timestamp=lambda: self.log_clock.next_timestamp_ms(self.log.hard_state.term),
            conf_state=start.conf_state,
        )
        if self.log.last_index >= self.log.first_index:
            self.log_clock.restore(self.log.entry(self.log.last_index).timestamp_ms)
        self.flush_progress = FlushProgress(journal_writer, self.log)
        self.election = ElectionTimer(timeouts, random_source, clock.monotonic_ms())
        self.proposals = ProposalQueue(start.member, int.from_bytes(random_source.random_bytes(4)) >> 1)
        self.snapshots = SnapshotTransfer(snapshot_store, self.send, logger)
        callbacks = ApplyCallbacks(
            self._on_committed,
            on_applied,
            self._on_conf_change_applied,
            on_snapshot_installed,
            self.log_clock.on_entry,
        )
        self.apply_loop = ApplyLoop(
            applier, self.log, self.proposals, self.snapshots, callbacks, logger, retention, start.applied_index
        )
        self.apply_loop.halt_reason = start.halt_reason
        self.snapshot_coordinator = SnapshotCoordinator(self.apply_loop, self.snapshots, self.log, self.send)
        self.election.set_rank(LOWEST_RANK if self.apply_loop.needs_snapshot else 0)
        self.peers = Peers(self.log, network, self.send, member=start.member, initial_conf=start.conf_state)
        self.outbox = Outbox(self.log, network, clock, self.peers.connected)
        self.read_requests = ReadRequests(start.member, self.proposals.boot_id)
        self.silence_requests = SilenceRequests(start.member, self.proposals.boot_id)
        self.leader_state = LeaderState(network.disconnect, command_reject_reason)
        self.deferred_acks = DeferredAcks()
        self.core_holder = CoreHolder(self.log, self.peers, self._create_core)
        self.peers.update_connections(self.core.commit_index)

    def _create_core(self) -> RaftCore:
        return RaftCore(
            self.member,
            self.log.conf_state.voters,
            self.log,
            applied_index=self.apply_loop.submitted_index,
            timeouts=self.timeouts,
            send=self.send,
            on_needs_snapshot=self._on_peer_needs_snapshot,
        )

    @property
    def core(self) -> RaftCore:
        """The present core. It may be replaced in every step, so do not keep it."""
        return self.core_holder.core

    def heartbeat_delay_ms(self, member: str) -> int:
        """How much longer than a voter this member waits for a heartbeat."""
        if member in self.log.electable(self.core.commit_index):
            return 0
        return self.timeouts.observer_heartbeat_ms - self.timeouts.heartbeat_interval_ms

    def send(self, peer: str, body: Message) -> None:
        """Send a message in the present term, as soon as the disk holds what it promises."""
        if isinstance(body, VoteResponse):
            self.election.on_campaign(self.clock.monotonic_ms(), flush_ms=self.flush_progress.flush_times.last_ms)
            body = msgspec.structs.replace(body, log_time_ms=self.log_clock.now_ms())
        self.outbox.send(self.core.term, self.core.commit_index, peer, body)

    def send_all(self, outgoing: Iterable[Outgoing]) -> None:
        """Send several messages, in their order."""
        for peer, body in outgoing:
            self.send(peer, body)

    def _on_committed(self, entry: Entry) -> None:
        """Send the commit index at once to the node whose callers wait for this entry.

        For a conf change it is sent to all members: a removed one must receive it while it is still connected.
        """
        for peer in self.peers.connected if entry.change is not None else (entry.node,):
            if self.core.is_leader:
                self.outbox.send_commit_index_now(peer)

    def _on_conf_change_applied(self) -> None:
        self.peers.on_conf_change_applied(self.core, self.clock.monotonic_ms())

    def _on_peer_needs_snapshot(self, peer: str) -> None:
        """The core cannot send the entries that the peer lacks, because the log no longer has them."""
        self.snapshot_coordinator.on_peer_needs_snapshot(
            peer, self.log.first_index - 1, self.core.commit_index, self.clock.monotonic_ms()
        )
