"""Notes when this node has no leader, and afterwards reports it if the whole cluster had none.

A node alone cannot tell a lost quorum from its own isolation. The Raft log can, once the node has caught up: after a
lost quorum, the entries of a new term follow directly on those that the node knew before.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import msgspec

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.system.durable_files import replace_file
from girginosvm.features.administration.cluster.quorum_loss import MIN_LOSS_MS, ReportQuorumLoss, is_recorded
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.raft.status import Status, TermChange, has_leader

# A leader without a majority still appends entries until it steps down. One with a majority records an unreachable
# node a little later than this.
_LAST_ENTRY_MS: Final = 4000
_ELECTION_MS: Final = 3000  # before that, neither the disk nor the host is troubled
_POLL_S: Final = 2.0
_MAX_NOTES: Final = 20
# The first report counts. So voters go first, and a node that has not seen the beginning goes last.
_OBSERVER_DELAY_MS: Final = 10_000
_LATECOMER_DELAY_MS: Final = 20_000


class Raft(Protocol):
    """The Raft process of this node."""

    async def status(self) -> Status: ...

    async def change_after_term(self, term: int) -> TermChange | None: ...


class _Note(msgspec.Struct, frozen=True, kw_only=True):
    """A time without a leader, by this host's clock and in log time. ``term`` is that of the node's last entry."""

    node: str
    term: int
    since_ms: int
    since_log_ms: int
    saw_beginning: bool


class QuorumLossReporter:
    """Runs on every member, and begins before it has a quorum. Its notes are in a file until they are reported.

    ``ask_host`` is called while there is no leader, so that it is known since when a VM is frozen.
    """

    name = "quorum-loss"
    watched_tables = ()
    resync_s = 60.0

    def __init__(self, context: NodeContext, raft: Raft, ask_host: Callable[[], Awaitable[object]]) -> None:
        self._context = context
        self._raft = raft
        self._ask_host = ask_host
        self._path = context.settings.path("leaderless.json")
        self._notes = self._saved = self._load()
        self._leader_since_ms: int | None = None

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Note the beginning of a time without a leader, or report those that have ended."""
        with contextlib.suppress(Problem):  # without the Raft process or a leader, the next round tries again
            status = await self._raft.status()
            if not has_leader(status):
                self._leader_since_ms = None
                if self._context.clock.wall_ms() - self._note(status).since_ms < _ELECTION_MS:
                    return _POLL_S
                queue.keep_running("host", self._watch_host)
            elif self._notes and status.last_term == status.term and status.applied_index >= status.commit_index:
                await self._report_all(status)
        if self._notes != self._saved:
            queue.keep_running("file", self._save)
        return _POLL_S

    async def _watch_host(self) -> None:
        await self._ask_host()

    def _note(self, status: Status) -> _Note:
        """Return the note of the present time without a leader, which is added if it is new."""
        silent_ms, last_entry_ms = status.leader_silent_ms or 0, status.last_entry_timestamp_ms
        note = _Note(
            node=self._context.node,
            term=status.last_term,
            since_ms=self._context.clock.wall_ms() - silent_ms,
            since_log_ms=max(last_entry_ms, self._context.log_clock.now_ms(status.last_timestamp_ms) - silent_ms),
            saw_beginning=status.leader_silent_ms is not None,
        )
        for last in self._notes[-1:]:
            if last.term == note.term and (not note.saw_beginning or abs(last.since_ms - note.since_ms) < _ELECTION_MS):
                return last
        self._notes = (*self._notes, note)[-_MAX_NOTES:]
        return note

    async def _report_all(self, status: Status) -> None:
        now_ms = self._context.clock.monotonic_ms()
        if self._leader_since_ms is None:
            self._leader_since_ms = now_ms
        for note in self._notes:
            if report := await self._report_of(note):
                delay_ms = 0 if status.member in status.voters else _OBSERVER_DELAY_MS
                if now_ms - self._leader_since_ms < delay_ms + (0 if note.saw_beginning else _LATECOMER_DELAY_MS):
                    continue
                try:
                    await self._context.propose(report)
                except Conflict as refusal:  # the feature level is too low, or this node was removed
                    self._context.log.warning("quorum.loss-not-recorded", detail=refusal.detail, since_ms=note.since_ms)
            self._notes = tuple(other for other in self._notes if other is not note)

    async def _report_of(self, note: _Note) -> ReportQuorumLoss | None:
        """Return None if the cluster went on without this node, the time was short, or the event log has it already.

        Whether the others had a new leader long before this node is decided in the log, which has the present time.
        """
        context, change = self._context, await self._raft.change_after_term(note.term)
        if change is None or change.before_ms > note.since_log_ms + _LAST_ENTRY_MS:
            return None
        if await context.read(lambda reader: is_recorded(reader, change.after_ms)):
            return None
        if (now_ms := context.clock.wall_ms()) - note.since_ms < MIN_LOSS_MS:
            return None
        return ReportQuorumLoss(
            node=context.node,
            since_ms=note.since_ms,
            now_ms=now_ms,
            term_began_ms=change.after_ms,
            last_change_ms=0 if note.saw_beginning else change.before_ms,
        )

    def _load(self) -> tuple[_Note, ...]:
        """Return the notes that an earlier process has left. Those from before a join or a restore do not count."""
        try:
            notes = msgspec.json.decode(self._path.read_bytes(), type=tuple[_Note, ...])
        except OSError, msgspec.DecodeError:
            return ()
        return tuple(note for note in notes if note.node == self._context.node)

    async def _save(self) -> None:
        notes = self._notes
        with contextlib.suppress(OSError):  # a full disk may be the very cause, and the notes are still in memory
            await asyncio.to_thread(self._write, notes)
            self._saved = notes

    def _write(self, notes: tuple[_Note, ...]) -> None:
        if notes:
            replace_file(self._path, msgspec.json.encode(notes), failpoint_name="leaderless.rename")
        else:
            self._path.unlink(missing_ok=True)
