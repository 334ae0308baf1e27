"""A cluster of one member: the same interface as `ClusterNode`, without peers.

A command is acknowledged when it is flushed and applied. Commands that arrive during a flush form the next batch (group
commit), so one flush serves many of them.

Unlike a member of a cluster, this node refuses writes while its disk is full, and serves reads meanwhile.
"""

from __future__ import annotations

import asyncio
import errno
import time
from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final

from girginosvm.core.clock import Clock
from girginosvm.core.errors import HostError, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.failpoints import failpoint
from girginosvm.core.log_entries import ApplyHalted, ApplyResult, ConfChange, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.apply.state_machine import StateMachine
from girginosvm.raft.consensus.core import Timeouts
from girginosvm.raft.consensus.proposals import (
    MAX_PENDING,
    Proposal,
    ResultCallback,
    await_result,
    check_command_size,
    queue_full_error,
    take_batch,
)
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import HardState
from girginosvm.raft.log.log_clock import SteadyClock
from girginosvm.raft.status import FLUSH_TASK, FlushTimes, Status, TermChange, disk_stall_message
from girginosvm.raft.subscriptions import Subscriber, Subscribers, TablesChanged

TARGET_BATCH_MS: Final = 10.0  # time that applying a batch should take
MIN_COMMAND_MS: Final = 0.02  # lower limit of the measured time per command: a batch has 500 commands at most
COMPACT_AFTER_ENTRIES: Final = Retention().compact_after_entries
DISK_STALL_S: Final = Timeouts().flush_stall_ms / 1000


class SingleNode:
    """Writes commands to the journal and applies them, in one thread beside the event loop."""

    def __init__(
        self,
        journal: Journal,
        state_machine: StateMachine,
        clock: Clock,
        logger: Logger,
        *,
        node: str,
        compact_after_entries: int = COMPACT_AFTER_ENTRIES,
        stall_s: float = DISK_STALL_S,
    ) -> None:
        self._journal = journal
        self._state_machine = state_machine
        self._logger = logger
        self._node = node
        self._pending: deque[Proposal] = deque()
        self._wake = asyncio.Event()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="apply")
        self._subscribers = Subscribers()
        self._avg_command_ms = 0.5
        self._compact_after_entries = compact_after_entries
        self._compacted_at = state_machine.applied_index()
        self._is_stopping = False
        self._task: asyncio.Task[None] | None = None
        self.halt_reason = ""
        self._disk_error = ""
        self._stall_s = stall_s
        self._disk_task, self._disk_task_started = "", 0.0  # what the thread does, and since when (monotonic)
        self._is_stalled = False
        self._flush_times = FlushTimes()
        self._flush_started: float | None = None
        self._replay()
        self._steady_clock = SteadyClock(clock, state_machine.last_timestamp_ms())

    def _replay(self) -> None:
        journal, applied_index = self._journal, self._state_machine.applied_index()
        journal.check_not_behind(applied_index)
        journal.check_no_gap(applied_index)
        for entry in journal.recovered_entries:
            if entry.index > applied_index:
                self._state_machine.apply(entry)
        journal.recovered_entries.clear()
        journal.recovered_payloads.clear()
        self._start_term()

    def _start_term(self) -> None:
        """Start a new term, as a new leader does. So no other member can have entries of it, even if this node was a
        member of a larger cluster before."""
        journal = self._journal
        term = max(journal.hard_state.term, journal.last_term) + 1
        try:
            failpoint("vote.set:before")
            journal.save_hard_state(HardState(term, self._node))
        except OSError as error:
            if journal.hard_state.term:  # the disk is full: reads are possible, and the last term is this node's own
                self._logger.warning("journal.no-new-term", fault=str(error))
                return
            raise HostError("journal-faulty", phrase("cannot write the Raft log: {reason}", reason=error)) from error
        try:
            journal.flush()
            failpoint("vote.set:after")
        except OSError as error:
            raise HostError(
                "journal-faulty", phrase("cannot write the Raft log to disk: {reason}", reason=error)
            ) from error

    async def start(self) -> None:
        """Start to process proposals."""
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        """Finish the current batch, refuse all other commands, and close the journal."""
        self._is_stopping = True
        self._wake.set()
        if self._task is not None:
            await self._task
        self._fail_pending(Unavailable("stopping", phrase("this node is stopping"), retry_after_s=1))
        self._thread.shutdown(wait=True)
        self._journal.close()
        self._subscribers.close()

    async def propose(self, command: bytes) -> bytes:
        """Apply a command and return its result.

        After `Invalid` or `Unavailable` it is certainly not applied. After `OutcomeUnknown` it may be.
        """
        return await await_result(partial(self.submit, command))

    def submit(self, command: bytes, callback: ResultCallback) -> None:
        """Like `propose`, without waiting: `callback` gets the result or a problem. May also raise the problem."""
        check_command_size(command)
        if self._is_stopping:
            raise Unavailable("stopping", phrase("this node is stopping"), retry_after_s=1)
        self._check_not_halted()
        if self._is_stalled:
            raise self._stall_error()
        if len(self._pending) >= MAX_PENDING:
            raise queue_full_error()
        self._pending.append(Proposal(command, callback))
        self._wake.set()

    def _check_not_halted(self) -> None:
        if self.halt_reason:
            raise Unavailable(
                "halted", phrase("this node has stopped applying changes: {halt_reason}", halt_reason=self.halt_reason)
            )

    async def propose_conf_change(self, change: ConfChange) -> None:
        """Raise `cluster-closed`: this node must be restarted as a `ClusterNode` before it can have other members."""
        raise Unavailable(
            "cluster-closed",
            phrase(
                "cannot {kind} {member} yet: this node is not open for other nodes",
                kind=change.kind,
                member=change.member,
            ),
        )

    async def replace_database(self, source: str) -> None:
        """Raise `database-not-replaced`: there is no other member."""
        detail = phrase("the database was not replaced: this node has no connection to a node to copy from")
        raise Unavailable("database-not-replaced", detail)

    def transfer_leadership(self, peer: str) -> None:
        """Do nothing: there is no other member."""

    async def read_barrier(self) -> None:
        """Return at once: every acknowledged write is applied on this node, the only voter."""
        self._check_not_halted()

    async def silence_at_leader_ms(self, member: str) -> int:
        """Return 0: there is no other member."""
        return 0

    def change_after_term(self, term: int) -> TermChange | None:
        """Return None: there are no elections."""
        return None

    def subscribe(self, subscriber: Subscriber) -> Callable[[], None]:
        """Report applied entries to a subscriber. Returns the function that ends the subscription."""
        return self._subscribers.subscribe(subscriber)

    def status(self) -> Status:
        """The present state of this node. Does not wait for the thread."""
        applied_index, last_timestamp_ms = self._state_machine.applied_index(), self._state_machine.last_timestamp_ms()
        flush_started = self._flush_started
        flushing_ms = 0 if flush_started is None else round(1000 * (time.monotonic() - flush_started))
        return Status(
            member=self._node,
            term=self._journal.hard_state.term,
            applied_index=applied_index,
            last_index=self._journal.last_index,
            first_index=self._journal.first_index,
            pending_proposals=len(self._pending),
            halt_reason=self.halt_reason,
            last_timestamp_ms=last_timestamp_ms,
            disk_error=self._stall_error().detail if self._is_stalled else self._disk_error,
            commit_index=applied_index,
            journal=self._journal.status(self._flush_times, current_flush_ms=flushing_ms),
            last_term=self._journal.last_term,
            last_entry_timestamp_ms=last_timestamp_ms,
        )

    async def _run(self) -> None:
        while not self._is_stopping:
            await self._wake.wait()
            batch = take_batch(self._pending, max(1, int(TARGET_BATCH_MS / self._avg_command_ms)))
            if not batch:
                self._wake.clear()
                continue
            entry = Entry(
                self._journal.last_index + 1,
                self._journal.hard_state.term,
                self._steady_clock.next_timestamp_ms(),
                self._node,
                tuple(proposal.command for proposal in batch),
            )
            try:
                applied = await self._run_in_thread(partial(self._commit, entry))
            except OSError as error:
                self._on_disk_error(batch, error)
            except ApplyHalted as halt:
                self._halt(batch, str(halt))
            else:
                self._disk_error = ""
                for proposal, result in zip(batch, applied.outcomes, strict=True):
                    proposal.callback(result)
                change = TablesChanged(entry.index, entry.timestamp_ms, applied.changed_tables, applied.changed_vms)
                self._subscribers.publish(change)
                if entry.index - self._compacted_at >= self._compact_after_entries:
                    self._compacted_at = entry.index
                    await self._run_in_thread(self._compact)

    async def _run_in_thread[T](self, work: Callable[[], T]) -> T:
        """Run work that waits for the disk. If the disk stalls, commands that are not in the log yet are refused.

        The commands that are being flushed may be in the log, so their callers continue to wait.
        """
        loop = asyncio.get_running_loop()
        self._disk_task_started = time.monotonic()
        timer = loop.call_later(self._stall_s, self._on_stall)
        try:
            return await loop.run_in_executor(self._thread, work)
        finally:
            timer.cancel()
            if self._is_stalled:
                self._logger.warning(
                    "raft.stall-ended", doing=self._disk_task, after_s=round(time.monotonic() - self._disk_task_started)
                )
            self._is_stalled = False

    def _on_stall(self) -> None:
        self._is_stalled = True
        self._logger.error("raft.stalled", doing=self._disk_task)
        self._fail_pending(self._stall_error())

    def _stall_error(self) -> Unavailable:
        return Unavailable(
            "disk-stalled",
            disk_stall_message(self._disk_task, time.monotonic() - self._disk_task_started),
            retry_after_s=1,
        )

    def _commit(self, entry: Entry) -> ApplyResult:
        """Flush an entry, then apply it.

        Raises `OSError` if the log is unchanged. The entry is in the log after any later failure: `ApplyHalted`.
        """
        self._disk_task = FLUSH_TASK
        self._journal.append(entry)
        self._flush_started = flush_started = time.monotonic()
        try:
            self._journal.flush()
            self._flush_times.add(round(1000 * (time.monotonic() - flush_started)))
        except OSError as error:
            # What is on the disk now is unknown (fsync(2)): this process must not acknowledge or write anything more.
            raise ApplyHalted(f"the Raft log could not be written to disk: {error}") from error
        finally:
            self._flush_started = None
        self._disk_task = f"applying entry {entry.index}"
        failpoint("machine.apply:before")
        apply_started = time.perf_counter()
        try:
            applied = self._state_machine.apply(entry)
        except ApplyHalted:
            raise
        except Exception as error:
            raise ApplyHalted(f"entry {entry.index} could not be applied: {type(error).__name__}: {error}") from error
        if len(applied.outcomes) != len(entry.commands):
            raise ApplyHalted(
                f"entry {entry.index}: {len(applied.outcomes)} outcomes for {len(entry.commands)} commands"
            )
        command_ms = (time.perf_counter() - apply_started) * 1000 / len(entry.commands)
        self._avg_command_ms = max(MIN_COMMAND_MS, 0.8 * self._avg_command_ms + 0.2 * command_ms)
        failpoint("machine.apply:after")
        return applied

    def _compact(self) -> None:
        """Delete old segments of the journal. After an error, the next attempt follows as many entries later."""
        try:
            self._disk_task = "the database's checkpoint"
            failpoint("machine.checkpoint:before")
            index = self._state_machine.checkpoint()
            failpoint("machine.checkpoint:after")
            self._journal.compact(index)
        except Exception as error:
            self._logger.error("journal.not-compacted", fault=f"{type(error).__name__}: {error}")

    def _on_disk_error(self, batch: Iterable[Proposal], error: OSError) -> None:
        code = "journal-full" if error.errno in (errno.ENOSPC, errno.EDQUOT) else "journal-faulty"
        self._logger.error("journal.refused", code=code, fault=str(error))
        self._disk_error = f"cannot write the Raft log: {error.strerror}"
        _fail_callers(
            batch, Unavailable(code, phrase("the change was not made: {disk_error}", disk_error=self._disk_error))
        )

    def _halt(self, batch: Iterable[Proposal], reason: str) -> None:
        self.halt_reason = reason
        self._logger.error("raft.halted", reason=reason)
        _fail_callers(
            batch,
            OutcomeUnknown("halted", phrase("this node stopped before the result was known: {reason}", reason=reason)),
        )
        self._fail_pending(
            Unavailable("halted", phrase("this node has stopped applying changes: {reason}", reason=reason))
        )

    def _fail_pending(self, problem: Unavailable) -> None:
        pending, self._pending = self._pending, deque()
        _fail_callers(pending, problem)


def _fail_callers(proposals: Iterable[Proposal], problem: Problem) -> None:
    for proposal in proposals:
        proposal.callback(problem)
