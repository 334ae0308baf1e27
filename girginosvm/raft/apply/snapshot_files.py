"""Snapshot files: those that this member creates for peers, and the one that it receives.

A received snapshot is written to `in.db`. When it is complete and its SHA-256 is right, the marker `in.sealed` with
its description is written. From then on it is going to be installed, even if the process ends in between:

    marker written  ->  database replaced (one transaction)  ->  journal begins after it  ->  both files removed

`SnapshotFiles.open_journal` finishes an interrupted install at the next start. An incomplete snapshot is deleted.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from pathlib import Path
from typing import Final, Protocol

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.failpoints import failpoint
from girginosvm.core.log_entries import NodeRemoved, SnapshotRejected, UpgradeRequired
from girginosvm.core.system import path_checks
from girginosvm.core.system.disk_space import require_space
from girginosvm.raft.apply.state_machine import StateMachine
from girginosvm.raft.log.disk import Disk
from girginosvm.raft.log.journal import SEGMENT_BYTES, Journal
from girginosvm.raft.log.journal_records import EntryId
from girginosvm.raft.messages import CHUNK_BYTES, SnapshotMeta, SnapshotOffer
from girginosvm.raft.worker import Worker

RECEIVED_FILE: Final = "in.db"
COMPLETE_MARKER: Final = "in.sealed"
_HASH_BLOCK_BYTES: Final = 1024 * 1024


class CreateSnapshot(msgspec.Struct, frozen=True):
    """Copy the applied state into a new snapshot, which replaces the previous one."""


class DeleteCreated(msgspec.Struct, frozen=True):
    """Delete the snapshot that was created for peers."""


class ReadChunk(msgspec.Struct, frozen=True):
    """Read a part of the created snapshot for a peer."""

    peer: str
    snapshot: SnapshotMeta
    offset: int


class StartReceive(msgspec.Struct, frozen=True):
    """Allocate the file for a snapshot that a peer offers."""

    snapshot: SnapshotMeta


class WriteChunk(msgspec.Struct, frozen=True):
    """Write a received part."""

    snapshot: SnapshotMeta
    offset: int
    data: bytes


class FinishReceive(msgspec.Struct, frozen=True):
    """Check the complete file and mark it for installation."""

    offer: SnapshotOffer


class DeleteReceived(msgspec.Struct, frozen=True):
    """Delete the received snapshot: it is installed, or useless."""


SnapshotTask = CreateSnapshot | DeleteCreated | ReadChunk | StartReceive | WriteChunk | FinishReceive | DeleteReceived


class SnapshotCreated(msgspec.Struct, frozen=True):
    """The new snapshot can be sent."""

    snapshot: SnapshotMeta


class ChunkRead(msgspec.Struct, frozen=True):
    """The requested part of the created snapshot."""

    peer: str
    snapshot: SnapshotMeta
    offset: int
    data: bytes


class ChunkWritten(msgspec.Struct, frozen=True):
    """The received file is written up to `offset`."""

    snapshot: SnapshotMeta
    offset: int


class ReceiveComplete(msgspec.Struct, frozen=True):
    """The received snapshot in `path` is complete, durable and marked for installation."""

    offer: SnapshotOffer
    path: Path


class TaskFailed(msgspec.Struct, frozen=True):
    """A task failed."""

    task: SnapshotTask
    reason: str


SnapshotResult = SnapshotCreated | ChunkRead | ChunkWritten | ReceiveComplete | TaskFailed


class SnapshotFiles:
    """The snapshots of one member. `disk` is the directory `path`. Only one thread may use it at a time.

    `halt_reason` is set if a received snapshot cannot be installed: only after an upgrade of this node, or never,
    because the node was removed from the cluster.
    """

    def __init__(self, disk: Disk, path: Path, state_machine: StateMachine, *, chunk_bytes: int = CHUNK_BYTES) -> None:
        """`chunk_bytes`: size of the parts in which snapshots are sent."""
        self._disk, self._path, self._state_machine = disk, path, state_machine
        self._chunk_bytes = chunk_bytes
        self._created: tuple[SnapshotMeta, str] | None = None  # with its file name
        self._created_count = 0
        self.halt_reason = ""

    def run(self, task: SnapshotTask) -> SnapshotResult | None:
        """Run a task. Never raises: an error becomes `TaskFailed`. None if there is no result to report."""
        try:
            match task:
                case CreateSnapshot():
                    return self._create()
                case DeleteCreated():
                    self._delete_created()
                    return None
                case ReadChunk(peer, snapshot, offset):
                    if self._created is None or self._created[0] != snapshot:
                        return TaskFailed(task, "another snapshot took its place")
                    length = min(self._chunk_bytes, snapshot.size - offset)
                    return ChunkRead(peer, snapshot, offset, self._disk.read_at(self._created[1], offset, length))
                case StartReceive(snapshot):
                    self._remove(COMPLETE_MARKER, RECEIVED_FILE)
                    if path_checks.is_dir(self._path):  # not with a simulated disk
                        # Twice: as a file, and in the database's write-ahead log when it is installed.
                        require_space(self._path, 2 * snapshot.size)
                    self._disk.create(RECEIVED_FILE, snapshot.size)
                    return ChunkWritten(snapshot, 0)
                case WriteChunk(snapshot, offset, data):
                    self._disk.write(RECEIVED_FILE, offset, data)
                    return ChunkWritten(snapshot, offset + len(data))
                case FinishReceive(offer):
                    return self._finish_receive(task, offer)
                case DeleteReceived():
                    self._remove(COMPLETE_MARKER, RECEIVED_FILE)
                    return None
        except Exception as error:  # of the disk or the database: the node can continue without a snapshot
            return TaskFailed(task, f"{type(error).__name__}: {error}")

    def open_journal(self, journal_disk: Disk, *, segment_bytes: int = SEGMENT_BYTES) -> Journal:
        """Finish an interrupted install, then open the journal.

        ApplyHalted: this node cannot install the snapshot. If only a newer release can, or if the node was removed,
        the snapshot is kept and `halt_reason` is set: the node starts with the state that it has.
        """
        try:
            offer = self._find_complete()
        except OSError as error:
            raise HostError("snapshot-unreadable", f"{self._path} cannot be read: {error}") from error
        applied = self._state_machine.applied_index()
        if offer is not None and applied < offer.snapshot.index and self._matches_offer(offer):
            try:
                applied = self._state_machine.install(self._path / RECEIVED_FILE).index
            except SnapshotRejected:  # nothing was changed, and nothing depends on it
                pass
            except (UpgradeRequired, NodeRemoved) as error:
                self.halt_reason = str(error)
        # The journal need not contain what the snapshot does: its end may be cut off after an interrupted write.
        is_installed = offer is not None and applied == offer.snapshot.index
        journal = Journal(
            journal_disk, segment_bytes=segment_bytes, keep_payloads=True, applied_index=0 if is_installed else applied
        )
        if offer is not None and is_installed:
            _restart_journal_after(journal, offer)
        if not self.halt_reason:
            self._remove(COMPLETE_MARKER, RECEIVED_FILE)
        return journal

    def close(self) -> None:
        """Close the files."""
        self._disk.close()

    def _create(self) -> SnapshotResult:
        self._delete_created()
        self._created_count += 1
        name = f"out.{self._created_count}.db"  # a new name each time, since the disk keeps files open by name
        try:
            failpoint("machine.snapshot:before")
            position = self._state_machine.snapshot(self._path / name)
            failpoint("machine.snapshot:after")
            size = self._disk.size(name)
            snapshot = SnapshotMeta(position.index, position.term, position.at_ms, size, self._digest(name))
        except Exception:
            self._delete_created()  # a partial copy may have filled the disk, and the journal needs space
            raise
        self._created = (snapshot, name)
        return SnapshotCreated(snapshot)

    def _delete_created(self) -> None:
        self._created = None
        self._remove(*(name for name in self._disk.list_files() if name.startswith("out")))

    def _finish_receive(self, task: FinishReceive, offer: SnapshotOffer) -> SnapshotResult:
        if not self._matches_offer(offer):
            self._remove(RECEIVED_FILE)
            return TaskFailed(task, "its SHA-256 checksum differs from the checksum that the sender announced")
        failpoint("snapshot.seal:before")
        self._disk.flush(RECEIVED_FILE)
        data = msgspec.msgpack.encode(offer)
        data = hashlib.sha256(data).digest() + len(data).to_bytes(4) + data
        self._disk.create(COMPLETE_MARKER, len(data))
        failpoint("snapshot.seal:named")
        self._disk.write(COMPLETE_MARKER, 0, data)
        self._disk.flush(COMPLETE_MARKER)
        failpoint("snapshot.seal:after")
        return ReceiveComplete(offer, self._path / RECEIVED_FILE)

    def _find_complete(self) -> SnapshotOffer | None:
        """The complete received snapshot, if there is one. Removes all other files."""
        names = self._disk.list_files()
        offer = self._read_marker(names)
        keep = (RECEIVED_FILE, COMPLETE_MARKER) if offer is not None else ()
        self._remove(*(name for name in names if name not in keep))
        return offer

    def _read_marker(self, names: list[str]) -> SnapshotOffer | None:
        if RECEIVED_FILE not in names or COMPLETE_MARKER not in names:
            return None
        data = self._disk.read(COMPLETE_MARKER)
        encoded_offer = data[36 : 36 + int.from_bytes(data[32:36])]
        if hashlib.sha256(encoded_offer).digest() != data[:32]:
            return None
        try:
            return msgspec.msgpack.decode(encoded_offer, type=SnapshotOffer)
        except msgspec.MsgspecError:
            return None  # written by another release: the leader will send the snapshot again

    def _matches_offer(self, offer: SnapshotOffer) -> bool:
        return (
            self._disk.size(RECEIVED_FILE) == offer.snapshot.size
            and self._digest(RECEIVED_FILE) == offer.snapshot.sha256
        )

    def _digest(self, name: str) -> bytes:
        digest, size = hashlib.sha256(), self._disk.size(name)
        for offset in range(0, size, _HASH_BLOCK_BYTES):
            digest.update(self._disk.read_at(name, offset, _HASH_BLOCK_BYTES))
        return digest.digest()

    def _remove(self, *names: str) -> None:
        """Remove files that exist, in this order: the marker must go before the snapshot that it describes."""
        existing = set(self._disk.list_files())
        for name in names:
            if name in existing:
                failpoint("snapshot.remove:before")
                self._disk.remove(name)
                failpoint("snapshot.remove:after")


def _restart_journal_after(journal: Journal, offer: SnapshotOffer) -> None:
    """Let the journal begin after an installed snapshot, unless it contains the snapshot's last entry already."""
    snapshot = offer.snapshot
    position = snapshot.index - journal.base_entry_id.index - 1
    if position < -1 or (position == -1 and journal.base_entry_id.term == snapshot.term):
        return
    entries = journal.recovered_entries
    if 0 <= position < len(entries) and entries[position].term == snapshot.term:
        return
    failpoint("snapshot.restart:before")
    try:
        journal.save_conf_history(offer.conf_history)
        journal.reset_after(EntryId(snapshot.index, snapshot.term))
        journal.flush()
    except OSError as error:
        raise HostError("journal-faulty", f"the journal cannot begin after a snapshot: {error}") from error
    failpoint("snapshot.restart:after")
    journal.recovered_entries.clear()
    journal.recovered_payloads.clear()


class SnapshotStore(Protocol):
    """Runs the tasks of `SnapshotFiles` in the order in which they were submitted."""

    def submit(self, task: SnapshotTask) -> None: ...

    def take_results(self) -> list[SnapshotResult]:
        """Results since the last call."""
        ...


class SnapshotThread:
    """Runs tasks in a thread of its own, so that a large snapshot delays no heartbeat and no entry.

    `wake` is called from the thread after each result.
    """

    def __init__(self, files: SnapshotFiles, wake: Callable[[], None]) -> None:
        self._files = files
        self._worker: Worker[SnapshotTask, SnapshotResult] = Worker("snapshot", files.run, wake)

    def submit(self, task: SnapshotTask) -> None:
        self._worker.submit(task)

    def take_results(self) -> list[SnapshotResult]:
        return self._worker.take_results()

    def close(self) -> None:
        """Finish the submitted tasks and close the files."""
        self._worker.close()
        self._files.close()
