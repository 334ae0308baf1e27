"""Sends the snapshot of this member to peers, and receives one from a peer.

The receiver requests chunk after chunk. So at most one is in transit and one in memory, and after a lost connection one
request is repeated. The library knows nothing about snapshots: `ApplyLoop` makes a received one the base of the log
in one step, once the database contains it.

    sender    SnapshotOffer              chunk 0             chunk 1   ...
    receiver                 request 0             request 1           ...   complete, installed
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, Literal

import msgspec

from girginosvm.core.logger import Logger
from girginosvm.raft.apply.snapshot_files import (
    ChunkRead,
    ChunkWritten,
    CreateSnapshot,
    DeleteCreated,
    DeleteReceived,
    FinishReceive,
    ReadChunk,
    ReceiveComplete,
    SnapshotCreated,
    SnapshotStore,
    StartReceive,
    TaskFailed,
    WriteChunk,
)
from girginosvm.raft.log.raft_log import ConfHistory, RaftLog
from girginosvm.raft.messages import Message, SnapshotChunk, SnapshotChunkRequest, SnapshotMeta, SnapshotOffer

OFFER_INTERVAL_MS: Final = 1000  # between offers to a peer that does not reply
CHUNK_RETRY_MS: Final = 2000  # before a chunk is requested again
STALL_MS: Final = 3000  # without a chunk, before the offer of another peer is accepted
FAILURE_BACKOFF_MS: Final = 5000
KEEP_LOG_MS: Final = 60_000  # after a peer's last request: how long the log and the snapshot are kept for the next one
INSTALL_MS: Final = 600_000  # after the last chunk: how long the log is kept while the peer installs
Send = Callable[[str, Message], None]


class _Recipient(msgspec.Struct):
    """A peer that receives the snapshot."""

    offered_ms: int = -OFFER_INTERVAL_MS
    requested_ms: int = -INSTALL_MS
    is_reading: bool = False  # a chunk is being read for it
    snapshot_index: int = 0  # the last entry of what it receives
    has_last_chunk: bool = False


class SnapshotSender:
    """The snapshot of this member for peers.

    It is created when a peer needs one, and deleted when no peer has requested a chunk for `KEEP_LOG_MS`.
    """

    def __init__(self, store: SnapshotStore, send: Send, logger: Logger) -> None:
        self._snapshot_store, self._send, self._logger = store, send, logger
        self._snapshot: SnapshotMeta | None = None
        self._not_before_ms = self._used_ms = 0
        self._recipients: dict[str, _Recipient] = {}
        self.is_creating = False

    def on_peer_needs_snapshot(self, peer: str, after: int, log: RaftLog, committed: int, now_ms: int) -> None:
        """`peer` needs a snapshot with the entry `after`, which is applied here. Offer it, or create it first."""
        if self._snapshot is None or self._snapshot.index < after:
            if not self.is_creating and now_ms >= self._not_before_ms:
                self.is_creating, self._snapshot = True, None
                self._snapshot_store.submit(CreateSnapshot())
            return
        self._used_ms = now_ms
        recipient = self._recipients.setdefault(peer, _Recipient())
        if now_ms - max(recipient.offered_ms, recipient.requested_ms) >= OFFER_INTERVAL_MS:
            recipient.offered_ms = now_ms
            conf_history = log.encode_committed_conf(min(committed, log.flushed_index))
            self._send(peer, SnapshotOffer(self._snapshot, conf_history))

    def on_chunk_request(self, peer: str, body: SnapshotChunkRequest, now_ms: int) -> None:
        """Read the chunk that a peer requests. One at a time for each peer."""
        recipient = self._recipients.setdefault(peer, _Recipient())
        if body.snapshot != self._snapshot or recipient.is_reading or body.offset >= body.snapshot.size:
            return
        recipient.requested_ms, recipient.is_reading = now_ms, True
        recipient.snapshot_index, recipient.has_last_chunk = body.snapshot.index, False
        self._used_ms = now_ms
        self._snapshot_store.submit(ReadChunk(peer, body.snapshot, body.offset))

    def on_result(self, result: SnapshotCreated | ChunkRead | TaskFailed, now_ms: int) -> None:
        """Process the result of a task."""
        match result:
            case SnapshotCreated(snapshot):
                self._logger.info("raft.snapshot-made", index=snapshot.index, bytes=snapshot.size)
                self.is_creating, self._snapshot, self._used_ms = False, snapshot, now_ms
                self._recipients.clear()
            case ChunkRead(peer, snapshot, offset, data):
                self._on_chunk_read(peer, is_last=offset + len(data) >= snapshot.size)
                self._send(peer, SnapshotChunk(snapshot, offset, data))
            case TaskFailed(ReadChunk(peer), _):
                self._on_chunk_read(peer, is_last=False)
            case TaskFailed(CreateSnapshot(), reason):
                self._logger.error("raft.snapshot-not-made", reason=reason)
                self.is_creating, self._not_before_ms = False, now_ms + FAILURE_BACKOFF_MS
            case TaskFailed(_, reason):
                self._logger.warning("raft.snapshot-not-deleted", reason=reason)

    def _on_chunk_read(self, peer: str, *, is_last: bool) -> None:
        if peer in self._recipients:
            self._recipients[peer].is_reading, self._recipients[peer].has_last_chunk = False, is_last

    def on_disconnected(self, peer: str) -> None:
        """Offer the snapshot again as soon as the peer is back; it may continue with the same one."""
        if peer in self._recipients:
            self._recipients[peer].offered_ms = -OFFER_INTERVAL_MS

    def keep_log_after(self, now_ms: int, match_indexes: Mapping[str, int]) -> int | None:
        """The log must keep all entries after this one, since a peer receives or installs what is before them. None if
        no peer does. `match_indexes`: how much of the log peers are known to have."""
        return min(
            (
                recipient.snapshot_index
                for peer, recipient in self._recipients.items()
                if now_ms - recipient.requested_ms < (INSTALL_MS if recipient.has_last_chunk else KEEP_LOG_MS)
                and not (recipient.has_last_chunk and match_indexes.get(peer, 0) > recipient.snapshot_index)
            ),
            default=None,
        )

    def tick(self, now_ms: int) -> None:
        """Delete a snapshot that no peer uses any more: it is as large as the database."""
        if self._snapshot is not None and now_ms - self._used_ms >= KEEP_LOG_MS:
            self._snapshot = None
            self._snapshot_store.submit(DeleteCreated())


class SnapshotReceiver:
    """The snapshot that this member receives, from the offer until the journal begins after it.

    `offer` is None in the phase "idle". Then follow, for each chunk, "requesting" and "writing" (the first "writing"
    allocates the file), then "checking", "installing" and "installed".
    """

    def __init__(self, store: SnapshotStore, send: Send, logger: Logger) -> None:
        self._snapshot_store, self._send, self._logger = store, send, logger
        self._peer = ""
        self.received_bytes = 0
        self._progress_ms = self._requested_ms = self._not_before_ms = 0
        self._phase: Literal["idle", "writing", "requesting", "checking", "installing", "installed"] = "idle"
        self._required_batch = 0  # of the journal, before the files can be deleted
        self.offer: SnapshotOffer | None = None

    def on_offer(self, peer: str, offer: SnapshotOffer, now_ms: int) -> None:
        """Accept the offer of a peer, unless another snapshot is being received.

        That one continues, even with another leader, as long as chunks arrive and its sender has not replaced it.
        """
        is_replaced = self.offer is not None and self._peer == peer and self.offer.snapshot != offer.snapshot
        is_stalled = self._phase == "requesting" and (is_replaced or now_ms - self._progress_ms >= STALL_MS)
        if now_ms < self._not_before_ms or not (self._phase == "idle" or is_stalled) or not _has_valid_conf(offer):
            return
        self._logger.info("raft.snapshot-offered", by=peer, index=offer.snapshot.index, bytes=offer.snapshot.size)
        self.offer, self._peer, self._phase, self._progress_ms = offer, peer, "writing", now_ms
        self.received_bytes = 0
        self._snapshot_store.submit(StartReceive(offer.snapshot))

    def on_chunk(self, peer: str, body: SnapshotChunk, now_ms: int) -> None:
        """Write the requested chunk. Others are ignored."""
        if self.offer is None or self._phase != "requesting" or body.snapshot != self.offer.snapshot:
            return
        if body.offset == self.received_bytes and body.offset + len(body.data) <= body.snapshot.size:
            self._phase, self._progress_ms = "writing", now_ms
            self._snapshot_store.submit(WriteChunk(body.snapshot, body.offset, body.data))

    def tick(self, now_ms: int, *, flushed_batch: int) -> None:
        """Repeat a request without reply. Finish if the journal begins after the installed snapshot durably."""
        if self.is_installed and flushed_batch >= self._required_batch:
            self.finish()
        if self._phase == "requesting" and now_ms - self._requested_ms >= CHUNK_RETRY_MS:
            self._request_chunk(now_ms)

    def on_result(self, result: ChunkWritten | TaskFailed, now_ms: int) -> None:
        """Process the result of a task. `ReceiveComplete` goes to `ApplyLoop`."""
        if self.offer is None:
            return
        match result:
            case ChunkWritten(snapshot, offset) if snapshot == self.offer.snapshot:
                self.received_bytes = offset
                if offset < snapshot.size:
                    self._phase = "requesting"
                    self._request_chunk(now_ms)
                else:
                    self._phase = "checking"
                    self._snapshot_store.submit(FinishReceive(self.offer))
            case TaskFailed(_, reason):
                self._logger.error("raft.snapshot-not-taken", reason=reason, index=self.offer.snapshot.index)
                self._not_before_ms = now_ms + FAILURE_BACKOFF_MS
                self.finish()

    def needs_offer(self, now_ms: int) -> bool:
        """No snapshot is being received, or no chunk arrives: another peer may be asked."""
        return self._phase == "idle" or (self._phase == "requesting" and now_ms - self._progress_ms >= STALL_MS)

    @property
    def is_complete(self) -> bool:
        """All chunks have arrived, and the snapshot is being checked or installed."""
        return self._phase in ("checking", "installing")

    @property
    def is_installing(self) -> bool:
        """The database is being replaced."""
        return self._phase == "installing"

    @property
    def is_installed(self) -> bool:
        """The database contains the snapshot, but the journal does not begin after it durably yet."""
        return self._phase == "installed"

    def on_install_started(self) -> None:
        """The database is being replaced by the received snapshot."""
        self._phase = "installing"

    def on_installed(self, required_batch: int) -> None:
        """The database contains the snapshot. Its files are needed until the journal has flushed `required_batch`."""
        self._phase, self._required_batch = "installed", required_batch

    def on_install_rejected(self, reason: str, now_ms: int) -> None:
        """The database cannot be replaced by the snapshot."""
        self._logger.error("raft.snapshot-unfit", reason=reason)
        self._not_before_ms = now_ms + FAILURE_BACKOFF_MS
        self.finish()

    def finish(self) -> None:
        """Delete the received snapshot: it is installed and the journal begins after it, or it is useless."""
        self.offer, self._phase = None, "idle"
        self._snapshot_store.submit(DeleteReceived())

    def _request_chunk(self, now_ms: int) -> None:
        assert self.offer is not None
        self._requested_ms = now_ms
        self._send(self._peer, SnapshotChunkRequest(self.offer.snapshot, self.received_bytes))


class SnapshotTransfer:
    """Both directions of one member, with one store for the files."""

    def __init__(self, store: SnapshotStore, send: Send, logger: Logger) -> None:
        self._snapshot_store = store
        self.sender = SnapshotSender(store, send, logger)
        self.receiver = SnapshotReceiver(store, send, logger)

    def tick(self, now_ms: int, *, flushed_batch: int) -> ReceiveComplete | None:
        """Process finished tasks and timeouts. Returns a snapshot that was received completely."""
        complete = None
        for result in self._snapshot_store.take_results():
            match result:
                case ReceiveComplete():
                    complete = result
                case ChunkWritten() | TaskFailed(StartReceive() | WriteChunk() | FinishReceive()):
                    self.receiver.on_result(result, now_ms)
                case SnapshotCreated() | ChunkRead() | TaskFailed():
                    self.sender.on_result(result, now_ms)
        self.receiver.tick(now_ms, flushed_batch=flushed_batch)
        self.sender.tick(now_ms)
        return complete


def _has_valid_conf(offer: SnapshotOffer) -> bool:
    """The member list of the offer can be decoded."""
    try:
        return bool(msgspec.msgpack.decode(offer.conf_history, type=ConfHistory).known)
    except msgspec.MsgspecError, UnicodeError:
        return False
