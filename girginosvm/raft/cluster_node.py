"""A member of a cluster: runs a `RawNode` in the event loop. `SingleNode` has the same interface.

The loop runs a step of the node when a message arrives, a worker thread finishes (flush, apply, snapshot), a request is
made, or a timeout passes. All disk access is in these threads, so nothing here takes longer than the step itself. All
requests made in one iteration of the event loop share one step.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.clock import Clock, RandomSource
from girginosvm.core.errors import Unavailable
from girginosvm.core.log_entries import ApplyResult, ConfChange, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft import subscriptions
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.apply.apply_thread import ApplyThread
from girginosvm.raft.apply.snapshot_files import SnapshotFiles, SnapshotThread
from girginosvm.raft.apply.state_machine import StateMachine
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.consensus.core import Timeouts
from girginosvm.raft.consensus.proposals import ResultCallback, await_result, check_command_size
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_writer import JournalWriterThread
from girginosvm.raft.node_parts import InitialState
from girginosvm.raft.raw_node import RawNode
from girginosvm.raft.status import FLUSH_TASK, NO_LEADER_MS, Status, TermChange, compute_lag, disk_stall_message
from girginosvm.raft.transport import dialer
from girginosvm.raft.transport.tls_files import TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport

_ACK_PAUSE_MS: Final = 10  # an idle leader collects the answers of observers for so long: waking up costs most


class ClusterNode:
    """Owns the journal, the transport and the worker threads of a node. `stop` closes all of them.

    `journal` was opened by `snapshot_files.open_journal`. `conf_state` holds the members when this node joined; it is
    used if the journal contains none.
    """

    def __init__(
        self,
        journal: Journal,
        snapshot_files: SnapshotFiles,
        state_machine: StateMachine,
        clock: Clock,
        random_source: RandomSource,
        logger: Logger,
        transport: TlsTransport,
        *,
        member: str,
        conf_state: ConfState,
        timeouts: Timeouts | None = None,
        retention: Retention | None = None,
        command_reject_reason: Callable[[bytes], str] = lambda command: "",
    ) -> None:
        self._journal, self._state_machine, self._logger, self._clock = journal, state_machine, logger, clock
        self._transport = transport
        self._journal_writer = JournalWriterThread(journal, transport.wake)
        self._apply_thread = ApplyThread(state_machine, transport.wake)
        self._snapshot_thread = SnapshotThread(snapshot_files, transport.wake)
        start = InitialState(
            member,
            conf_state,
            state_machine.applied_index(),
            state_machine.last_timestamp_ms(),
            snapshot_files.halt_reason,
        )
        self.node = RawNode(
            start,
            journal,
            self._journal_writer,
            self._apply_thread,
            self._snapshot_thread,
            transport,
            clock,
            random_source,
            logger,
            timeouts=timeouts,
            retention=retention,
            on_applied=self._on_applied,
            on_snapshot_installed=self._on_snapshot_installed,
            command_reject_reason=command_reject_reason,
        )
        self._subscribers = subscriptions.Subscribers()
        self._queued_calls: list[Callable[[], None]] = []  # requests, run at the beginning of the next step
        # Results, delivered after the step: an exception in a callback must not stop the node.
        self._queued_callbacks: list[Callable[[], None]] = []
        self._loop: asyncio.AbstractEventLoop | None = None
        self._step_scheduled = self._is_reading = False
        self._deadline_ms = 0
        self._timer: asyncio.TimerHandle | None = None

    async def start(self) -> None:
        """Connect to the other members and participate."""
        self._loop = asyncio.get_running_loop()
        self._schedule_step(self._loop)

    async def stop(self) -> None:
        """Stop participating and close everything. Pending proposals are refused or get `OutcomeUnknown`."""
        loop, self._loop = self._loop, None
        if loop is not None:
            self._set_reading(loop, is_reading=False)
        if self._timer is not None:
            self._timer.cancel()
        self.node.stop("this node is stopping", error=False)
        self._run_queued_calls()
        self._run_callbacks()
        await asyncio.to_thread(self._close)
        self._subscribers.close()

    def submit(self, command: bytes, callback: ResultCallback) -> None:
        """Propose a command. `callback` gets its result once it is applied on this node, or a problem.

        May also raise the problem. After `OutcomeUnknown` the command may be applied, after any other it is not.
        """
        check_command_size(command)
        self._run_in_step(partial(self.node.propose, command, self._defer_callback(callback)))

    async def propose(self, command: bytes) -> bytes:
        """Like `submit`, but waits for the result."""
        return await await_result(partial(self.submit, command))

    async def read_barrier(self) -> None:
        """Return when a local read sees every write that was acknowledged before the call.

        Raises `Unavailable` if no leader confirms it in time.
        """

        def request_read(callback: ResultCallback) -> None:
            deferred_callback = self._defer_callback(callback)
            self._run_in_step(lambda: self.node.read_index(lambda problem: deferred_callback(problem or b"")))

        await await_result(request_read)

    async def silence_at_leader_ms(self, member: str) -> int:
        """Return for how long the leader has had no message from a member; 0 if no leader answers in time."""

        def ask(callback: ResultCallback) -> None:
            deferred_callback = self._defer_callback(callback)
            self._run_in_step(lambda: self.node.ask_silence(member, lambda ms: deferred_callback(b"%d" % ms)))

        return int(await await_result(ask))

    def change_after_term(self, term: int) -> TermChange | None:
        """See ``RaftLog.change_after_term``."""
        return self.node.log.change_after_term(term)

    def transfer_leadership(self, peer: str) -> None:
        """If this node leads, transfer leadership to a peer. `status` shows whether that succeeded."""
        self._run_in_step(partial(self.node.transfer_leadership, peer))

    def set_election_rank(self, rank: int) -> None:
        """Set how suitable this node is as leader: 0 is best, 2 is last. A low rank only delays its campaigns."""
        self._run_in_step(partial(self.node.election.set_rank, rank))

    def reload_certificates(self, tls_files: TlsFiles) -> None:
        """Use new certificates for new connections. Raises `ssl.SSLError` or `OSError` if a file is invalid."""
        self._transport.reload_certificates(
            tls_files.create_context(server=True), tls_files.create_context(server=False)
        )

    async def propose_conf_change(self, change: ConfChange) -> None:
        """Add, nominate, promote, demote or remove a member, and return when the change is committed.

        Raises `Conflict` if a rule forbids the change, `Unavailable` if it must be tried again.
        """

        def propose(callback: ResultCallback) -> None:
            self._run_in_step(partial(self.node.propose_conf_change, change, self._defer_callback(callback)))

        await await_result(propose)

    async def replace_database(self, source: str) -> None:
        """Replace the database by a snapshot of the member `source`. Raises `Unavailable` if that fails."""

        def replace(callback: ResultCallback) -> None:
            self._run_in_step(partial(self.node.replace_database, source, self._defer_callback(callback)))

        await await_result(replace)

    def subscribe(self, subscriber: subscriptions.Subscriber) -> Callable[[], None]:
        """Report applied entries to a subscriber. Returns the function that ends the subscription."""
        return self._subscribers.subscribe(subscriber)

    def status(self) -> Status:
        """The present state of this node, and as leader of the others."""
        last_timestamp_ms = self._state_machine.last_timestamp_ms()
        status = build_status(self.node, self._journal, self._clock.monotonic_ms(), last_timestamp_ms=last_timestamp_ms)
        if self._journal_writer.disk_full_error:
            disk_error = f"cannot write the Raft log: {self._journal_writer.disk_full_error}"
            return msgspec.structs.replace(status, disk_error=disk_error)
        return status

    # Callbacks.

    def _on_applied(self, entry: Entry, result: ApplyResult) -> None:
        change = subscriptions.TablesChanged(entry.index, entry.timestamp_ms, result.changed_tables, result.changed_vms)
        self._queued_callbacks.append(partial(self._subscribers.publish, change))

    def _on_snapshot_installed(self) -> None:
        self._queued_callbacks.append(self._subscribers.publish_resync)

    def _defer_callback(self, callback: ResultCallback) -> ResultCallback:
        return lambda result: self._queued_callbacks.append(partial(callback, result))

    def _run_callbacks(self) -> None:
        callbacks, self._queued_callbacks = self._queued_callbacks, []
        for callback in callbacks:
            callback()

    # Steps.

    def _run_in_step(self, call: Callable[[], None]) -> None:
        """Run a call at the beginning of the next step. Raises `Unavailable` if this node is stopping."""
        if self._loop is None:
            raise Unavailable("stopping", phrase("this node is stopping"), retry_after_s=1)
        self._queued_calls.append(call)
        self._schedule_step(self._loop)

    def _schedule_step(self, loop: asyncio.AbstractEventLoop) -> None:
        """Run a step in the next iteration of the event loop."""
        if not self._step_scheduled:
            self._step_scheduled = True
            loop.call_soon(self._step)

    def _step(self) -> None:
        loop = self._loop
        if loop is None:
            return
        self._step_scheduled = is_pausing = False
        try:
            events = self._transport.poll(0.0)
            self._run_queued_calls()
            self._deadline_ms = self.node.step(events)
            is_pausing = self.node.are_idle_acks(events)
        except Exception as error:  # a bug: see `RawNode.stop`
            self._logger.error("raft.bug", fault=f"{type(error).__name__}: {error}")
            self.node.stop(f"internal error: {type(error).__name__}: {error}")
        self._set_reading(loop, is_reading=not is_pausing)
        if is_pausing:
            self._deadline_ms = min(self._deadline_ms, self._clock.monotonic_ms() + _ACK_PAUSE_MS)
        if self._transport.has_buffered_input:
            self._schedule_step(loop)
        self._set_timer(loop)
        self._run_callbacks()

    def _set_reading(self, loop: asyncio.AbstractEventLoop, *, is_reading: bool) -> None:
        """Choose whether messages and worker threads start a step. Requests and the timer always do."""
        if is_reading and not self._is_reading:
            loop.add_reader(self._transport.fileno(), self._step)
        elif self._is_reading and not is_reading:
            loop.remove_reader(self._transport.fileno())
        self._is_reading = is_reading

    def _run_queued_calls(self) -> None:
        calls, self._queued_calls = self._queued_calls, []
        for call in calls:
            call()

    def _set_timer(self, loop: asyncio.AbstractEventLoop) -> None:
        """Set the timer to the deadline. An earlier timer is kept and checks the deadline when it expires.

        Most steps only postpone the deadline, so this avoids a new timer for each of them.
        """
        deadline_s = loop.time() + (self._deadline_ms - self._clock.monotonic_ms()) / 1000
        if self._timer is not None and self._timer.when() <= deadline_s:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer = loop.call_at(deadline_s, self._on_timer)

    def _on_timer(self) -> None:
        self._timer = None
        if self._clock.monotonic_ms() >= self._deadline_ms:
            self._step()
        elif self._loop is not None:
            self._set_timer(self._loop)

    def _close(self) -> None:
        self._apply_thread.close()
        self._snapshot_thread.close()
        self._journal_writer.close()
        self._transport.close()


def build_status(node: RawNode, journal: Journal, now_ms: int, *, last_timestamp_ms: int) -> Status:
    """The status of a cluster member.

    `voters` and `members` contain committed changes only. A voter whose promotion is not committed must not count when
    it is decided which hosts may be switched off.
    """
    log, core, activity = node.log, node.core, node.peer_activity
    is_leader = node.role == "leader"
    committed_conf = log.committed_conf(max(core.commit_index, node.applied_index))
    latest_members = committed_conf.member_ids | log.conf_state.member_ids
    electable = log.electable(core.commit_index)
    not_monitored = {
        peer
        for peer in latest_members - {node.member, *node.connected_peers}
        if not dialer.needs_connection(node.member, peer, electable)
    }
    flushing_ms = node.flush_progress.current_flush_ms(now_ms)
    is_stalled = flushing_ms >= node.timeouts.flush_stall_ms
    leader_silent_ms = 0 if is_leader else activity.leader_silent_ms(now_ms)
    misses_leader = node.member in core.voters and (leader_silent_ms is None or leader_silent_ms >= NO_LEADER_MS)
    other_members = committed_conf.member_ids - {node.member}
    return Status(
        member=node.member,
        term=core.term,
        applied_index=node.applied_index,
        last_index=log.last_index,
        first_index=log.first_index,
        pending_proposals=len(node.proposals),
        halt_reason=node.stop_reason or node.halt_reason,
        last_timestamp_ms=last_timestamp_ms,
        disk_error=disk_stall_message(FLUSH_TASK, flushing_ms / 1000) if is_stalled else "",
        role=node.role,
        leader=core.leader,
        voters=tuple(sorted(committed_conf.voters)),
        connected=node.connected_peers,
        members=tuple(sorted(committed_conf.member_ids)),
        not_monitored=tuple(sorted(not_monitored)),
        nominated=tuple(sorted(member.id for member in committed_conf.members if member.nominated)),
        commit_index=core.commit_index,
        lag=compute_lag(core.match_indexes(), node.connected_peers, log.last_index) if is_leader else {},
        silent_ms=activity.silent_ms(other_members, now_ms) if is_leader or misses_leader else {},
        unheard=activity.unheard(other_members) if is_leader else (),
        leader_silent_ms=leader_silent_ms,
        election_rank=node.election.rank,
        transferred_from=node.transferred_from if is_leader else "",
        journal=journal.status(node.flush_progress.flush_times, current_flush_ms=flushing_ms),
        latest_voters=tuple(sorted(log.conf_state.voters)),
        electable=tuple(sorted(electable)),
        latest_members=tuple(sorted(latest_members)),
        last_term=log.last_entry_id.term,
        last_entry_timestamp_ms=node.last_timestamp_ms,
        snapshot_wait_reason=node.snapshot_wait_reason,
    )
