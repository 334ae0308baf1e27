"""Passes committed entries to the state machine, and compacts the log.

If peers have compacted the entries that this node needs, it receives a snapshot (`snapshot_transfer`). The snapshot
becomes the base of the log in one step, once the database contains it durably. Until then log and acknowledgements stay
as they are. The same happens if the database lacks entries that this node's own log has compacted, or
if an operator has it replaced (`snapshot_coordinator`).

The log in memory is bounded: after so many applied entries or bytes the database is made durable, and the log keeps
only a tail. The tail spares members that are slightly behind a snapshot.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Set
from typing import Final

import msgspec

from girginosvm.core.errors import Unavailable
from girginosvm.core.log_entries import AppliedPosition, ApplyHalted, ApplyResult, Entry
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.raft.apply.apply_thread import Applier, CheckpointDone, InstallDone
from girginosvm.raft.apply.snapshot_transfer import SnapshotTransfer
from girginosvm.raft.consensus.core import RaftCore
from girginosvm.raft.consensus.proposals import ProposalQueue
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.log.raft_log import RaftLog
from girginosvm.raft.messages import SnapshotMeta

MAX_ENTRIES_PER_TICK: Final = 64  # so that sockets are read in between
# The log may grow to this multiple: of the tail for a member that catches up, of everything else for one that receives
# a snapshot.
_MAX_RETENTION_FACTOR: Final = 4
_MAX_UNFLUSHED_ENTRIES: Final = 100_000  # they wait in memory while the journal's disk is full


class Retention(msgspec.Struct, frozen=True):
    """When the log is compacted, and how many applied entries it keeps for members that are behind."""

    compact_after_entries: int = 20_000
    compact_after_bytes: int = 64 * 1024 * 1024
    trailing_entries: int = 5_000
    trailing_bytes: int = 16 * 1024 * 1024

    @classmethod
    def for_entries(cls, entries: int) -> Retention:
        """Compact after so many entries and keep a quarter of them."""
        return cls(compact_after_entries=entries, trailing_entries=entries // 4)


def compaction_index(
    log: RaftLog, durable: int, retention: Retention, match_indexes: Iterable[int], snapshot_index: int | None = None
) -> int:
    """The last entry that can be removed from the log when the database is durable up to `durable`.

    `match_indexes`: the last entries of peers that still need what follows. They are respected up to a limit.
    `snapshot_index`: the last entry of a snapshot that is being sent. The limit is higher then, since the snapshot is
    useless without the entries that follow it.
    """
    tail = log.tail_start(durable, retention.trailing_entries, retention.trailing_bytes)
    max_tail = log.tail_start(
        durable, _MAX_RETENTION_FACTOR * retention.trailing_entries, _MAX_RETENTION_FACTOR * retention.trailing_bytes
    )
    index = max(max_tail, min([tail, *match_indexes]))
    if snapshot_index is None:
        return index
    max_log = log.tail_start(
        durable,
        _MAX_RETENTION_FACTOR * retention.compact_after_entries,
        _MAX_RETENTION_FACTOR * retention.compact_after_bytes,
    )
    return min(index, max(snapshot_index, max_log))


def log_contains(log: RaftLog, committed: int, snapshot: SnapshotMeta) -> bool:
    """The log has everything that the snapshot contains."""
    return snapshot.index <= committed or log.term_at(snapshot.index) == snapshot.term


class ApplyCallbacks(msgspec.Struct, frozen=True):
    """Functions that the node gets called back with."""

    on_committed: Callable[[Entry], None]  # passed to the state machine, not applied yet
    on_applied: Callable[[Entry, ApplyResult], None]
    on_conf_change: Callable[[], None]  # a membership change was applied
    on_snapshot_installed: Callable[[], None]
    on_timestamp: Callable[[int], None]  # the log time of an installed snapshot


class ApplyLoop:
    """Applies the committed entries of one node.

    `applied_index` is the last entry in the database. `halt_reason` tells why nothing more is applied.
    """

    def __init__(
        self,
        apply_thread: Applier,
        log: RaftLog,
        proposals: ProposalQueue,
        snapshots: SnapshotTransfer,
        callbacks: ApplyCallbacks,
        logger: Logger,
        retention: Retention,
        applied_index: int,
    ) -> None:
        self._apply_thread, self._log, self._proposals, self._logger = apply_thread, log, proposals, logger
        self._snapshots, self._callbacks = snapshots, callbacks
        self._retention = retention
        self._checkpoint_running = False
        self._last_checkpoint = (log.first_index - 1, 0)  # applied index and received bytes at that time
        self.applied_index = applied_index
        # Compacted entries were committed and applied, even if the database has lost them.
        self.submitted_index = max(applied_index, log.first_index - 1)
        self._log_at_start = log.last_index, log.size_bytes
        self.halt_reason = ""
        self.is_replacing = False  # the database is wrong, and waits for a snapshot although the log continues it
        self.install_error = ""  # why the last snapshot was rejected

    @property
    def is_installing(self) -> bool:
        """The database is being replaced by a snapshot."""
        return self._snapshots.receiver.is_installing

    @property
    def needs_snapshot(self) -> bool:
        """Nothing is applied before a snapshot arrives: the database is being replaced, or lacks compacted entries."""
        return self.is_replacing or self.applied_index < self._log.first_index - 1

    @property
    def required_index(self) -> int:
        """The entry that the needed snapshot must contain. A replaced database must not go back in time."""
        return self.submitted_index if self.is_replacing else self._log.first_index - 1

    def start_replacing(self) -> None:
        """Apply no further entries until a snapshot is installed, or until `is_replacing` is reset."""
        self.is_replacing, self.install_error = True, ""
        self._log_at_start = self._log.last_index, self._log.size_bytes

    @property
    def backlog_reason(self) -> str:
        """Why this node must stop because too many entries wait; "" if it need not.

        Entries that cannot be written or applied must not be deleted, since this copy may be needed for a majority. So
        the log would grow without limit. While the node waits for a snapshot, only entries received since its start
        count: the log may have been long before.
        """
        unflushed = self._log.last_index - self._log.flushed_index
        max_bytes = _MAX_RETENTION_FACTOR * self._retention.compact_after_bytes
        if unflushed > _MAX_UNFLUSHED_ENTRIES or (unflushed and self._log.size_bytes > 2 * max_bytes):
            return f"{unflushed:,} log entries wait for the disk; this node accepts no more until it is repaired"
        if not (self.halt_reason or self.needs_snapshot):
            return ""
        start_index, start_bytes = (self.applied_index, 0) if self.halt_reason else self._log_at_start
        entries = self._log.last_index - start_index
        if (
            entries <= _MAX_RETENTION_FACTOR * self._retention.compact_after_entries
            and self._log.size_bytes - start_bytes <= max_bytes
        ):
            return ""
        reason = self.halt_reason or "the database is incomplete, and no other node has sent a snapshot"
        return f"{reason}; {entries:,} log entries are not applied, and this node accepts no more until it is repaired"

    def can_use(self, committed: int, snapshot: SnapshotMeta) -> bool:
        """The snapshot contains something that this node needs."""
        if self.needs_snapshot:
            return snapshot.index >= self.required_index
        return not log_contains(self._log, committed, snapshot)

    def tick(self, core: RaftCore, connected: Set[str], now_ms: int) -> bool:
        """Submit committed entries and process results. Returns True if a snapshot was installed: the caller must
        create a new core."""
        self._submit_committed(core.commit_index)
        was_installed = False
        try:
            for result in [] if self.halt_reason else self._apply_thread.take_results():
                match result:
                    case (entry, apply_result):
                        self._on_applied(entry, apply_result)
                    case CheckpointDone():
                        match_indexes = core.match_indexes() if core.is_leader else {}
                        self._on_checkpoint(result, match_indexes, connected, now_ms)
                    case InstallDone(position, reject_reason):
                        was_installed = self._on_install_done(position, reject_reason, now_ms)
        except ApplyHalted as error:
            self.halt_reason = str(error)
            self._logger.error("raft.halted", reason=self.halt_reason)
            self._proposals.fail_all(
                Unavailable(
                    "halted",
                    phrase("this node has stopped applying changes: {halt_reason}", halt_reason=self.halt_reason),
                ),
                self.halt_reason,
            )
        if not self.halt_reason:
            self._start_checkpoint()
            self._tick_snapshot(core.commit_index, now_ms)
        return was_installed

    def _submit_committed(self, committed: int) -> None:
        """Submit entries that are committed and on this node's disk; none while a snapshot is being installed."""
        end = min(committed, self._log.flushed_index, self.submitted_index + MAX_ENTRIES_PER_TICK)
        if end > self.submitted_index and not self.is_installing and not (self.halt_reason or self.needs_snapshot):
            entries = [self._log.entry(index) for index in range(self.submitted_index + 1, end + 1)]
            self._apply_thread.submit(entries)
            self.submitted_index = end
            for entry in entries:
                self._callbacks.on_committed(entry)

    def _on_applied(self, entry: Entry, result: ApplyResult) -> None:
        if len(result.outcomes) != len(entry.commands):
            raise ApplyHalted(f"entry {entry.index}: {len(result.outcomes)} outcomes, {len(entry.commands)} commands")
        self.applied_index = entry.index
        self._proposals.on_applied(entry, result.outcomes)
        self._callbacks.on_applied(entry, result)
        if entry.change is not None:
            self._callbacks.on_conf_change()

    def _start_checkpoint(self) -> None:
        """Make the database durable if enough was applied since the last time. Not while it is copied: the copy would
        block the checkpoint."""
        received_bytes = self._log.size_bytes + self._log.compacted_bytes
        entries, size = self.applied_index - self._last_checkpoint[0], received_bytes - self._last_checkpoint[1]
        if self._checkpoint_running or self._snapshots.sender.is_creating or self.is_installing or self.needs_snapshot:
            return
        if entries >= self._retention.compact_after_entries or size >= self._retention.compact_after_bytes:
            self._checkpoint_running, self._last_checkpoint = True, (self.applied_index, received_bytes)
            self._apply_thread.checkpoint()

    def _on_checkpoint(
        self, result: CheckpointDone, match_indexes: Mapping[str, int], connected: Set[str], now_ms: int
    ) -> None:
        """Compact the log. `match_indexes`: how much of the log peers have, as far as this leader knows."""
        self._checkpoint_running = False
        durable = result.index
        if durable <= 0:
            self._logger.warning("journal.not-compacted", index=self.applied_index, fault=result.error)
            index, received_bytes = self._last_checkpoint  # try again after an eighth of the usual distance
            self._last_checkpoint = (
                index - self._retention.compact_after_entries * 7 // 8,
                received_bytes - self._retention.compact_after_bytes * 7 // 8,
            )
            return
        needed = [match_indexes[peer] for peer in connected if peer in match_indexes]
        snapshot_index = self._snapshots.sender.keep_log_after(now_ms, match_indexes)
        through = compaction_index(self._log, durable, self._retention, needed, snapshot_index)
        if through >= self._log.first_index:
            self._log.compact(through)
            self._logger.info("journal.compacted", through=through, durable=durable)

    def _tick_snapshot(self, committed: int, now_ms: int) -> None:
        """Install a snapshot that was received completely."""
        receiver = self._snapshots.receiver
        complete = self._snapshots.tick(now_ms, flushed_batch=self._log.flushed_batch)
        if receiver.offer is None or receiver.is_installed or receiver.is_installing:
            return
        if not self.can_use(committed, receiver.offer.snapshot):
            receiver.finish()
        elif complete is not None and complete.offer == receiver.offer:
            receiver.on_install_started()
            self._apply_thread.install(complete.path)

    def _on_install_done(self, position: AppliedPosition | None, reject_reason: str, now_ms: int) -> bool:
        """Let the log continue after the snapshot. Returns False if the snapshot was rejected."""
        receiver = self._snapshots.receiver
        if position is None or receiver.offer is None:
            self.install_error = reject_reason
            receiver.on_install_rejected(reject_reason, now_ms)
            return False
        if self._log.term_at(position.index) != position.term:
            self._log.reset_to_snapshot(EntryId(position.index, position.term), receiver.offer.conf_history)
            self._callbacks.on_timestamp(position.at_ms)
        self.applied_index = self.submitted_index = position.index
        self.is_replacing = False
        receiver.on_installed(self._log.required_batch)
        self._proposals.on_snapshot_installed()
        self._logger.info("raft.snapshot-installed", index=position.index, term=position.term)
        self._callbacks.on_snapshot_installed()
        return True
