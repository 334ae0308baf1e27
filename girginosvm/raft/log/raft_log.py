"""The log in memory, and the changes that still have to be written to the journal.

The library (pysyncobj) numbers entries from its own start. If it was created when entry 1,000 was applied, that entry
is its number 1, and `library_offset` is 999. So the library never has to be told what is applied, and never loads a
dump.

On every append message the library deletes all entries after `prev_index`. Raft allows that only for a conflict (paper,
section 5.3). So `RaftLog` keeps deleted entries until the message is processed: the same entries are taken back, and
only a different one truncates the log.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from typing import Final

import msgspec
from pysyncobj.journal import Journal as LibraryJournal

from girginosvm.core.log_entries import Entry
from girginosvm.raft.conf_state import ConfState
from girginosvm.raft.consensus.pysyncobj_patch import decode_entry
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import (
    AppendRecord,
    CompactThrough,
    EntryId,
    HardState,
    Record,
    ResetAfter,
    SaveConfHistory,
    SaveHardState,
    TruncateAfter,
)
from girginosvm.raft.messages import MAX_APPEND_BYTES, WireEntry
from girginosvm.raft.status import TermChange

# Kinds of entries as the library sees them: the first byte of its command. The values are sent to other members.
COMMANDS: Final = b"\0"
NO_OP: Final = b"\1"
VOTER_CHANGE: Final = b"\2"
_EMPTY_CONF: Final = ConfState(())
_LibraryEntry = tuple[bytes, int, int]  # command, the library's index, term


class LogConflict(Exception):
    """The log would contradict itself, or entries that are applied. The node must stop."""


def entry_kind(entry: Entry) -> bytes:
    """What the library has to know about an entry."""
    if entry.change is not None and entry.change.kind in ("promote", "demote"):
        return VOTER_CHANGE
    return COMMANDS if entry.commands else NO_OP


def to_library_command(entry: Entry, payload: bytes) -> bytes:
    """The library's command for an entry: its kind, followed by the encoded entry."""
    return entry_kind(entry) + payload


class ConfHistory(msgspec.Struct, frozen=True):
    """The newest member list and the one before it, each with the index of its entry, as they are stored.

    Two are enough: of two changes in a log the first is committed, so it cannot be truncated.
    """

    known: tuple[tuple[int, ConfState], ...]


def conf_state_of(journal: Journal) -> ConfState | None:
    """The newest member list of a journal; None if it has none."""
    if not journal.conf_history:
        return None
    return msgspec.msgpack.decode(journal.conf_history, type=ConfHistory).known[-1][1]


class RaftLog(LibraryJournal):  # type: ignore[misc]
    """The log of one node. Indexes are the real ones, except in the methods that the library calls.

    Changes are collected into numbered batches: `take_batch` returns the next one to write, and `on_batch_flushed`
    reports it as durable.
    """

    def __init__(
        self,
        base: EntryId,
        vote: HardState,
        *,
        node: str,
        next_timestamp: Callable[[], int],
        conf_state: ConfState = _EMPTY_CONF,
    ) -> None:
        """`next_timestamp` returns the time of an entry that this node creates as leader."""
        self.hard_state = vote
        self.library_offset = 0
        self._node = node
        self._next_timestamp = next_timestamp
        self._entries: list[_LibraryEntry] = [(NO_OP, base.index, base.term)]  # begins with the base entry
        self._removed_by_library: list[_LibraryEntry] = []  # deleted, but not yet replaced by others
        self._unwritten: list[Record] = []
        self._conf_history: list[tuple[int, ConfState]] = [(base.index, conf_state)]
        self.conf_version = 0  # incremented when a membership change is added or removed
        self._electable: tuple[tuple[int, bool], frozenset[str]] = ((-1, False), frozenset())
        self._next_batch = 1
        self._batches: dict[int, tuple[int, int]] = {}  # being written: last index and term that become durable
        self._flushed_index = base.index
        self._flushed_term = vote.term
        self.size_bytes = 0  # entries in memory
        self.compacted_bytes = 0  # total of all entries that were compacted since the start

    @classmethod
    def from_journal(
        cls, journal: Journal, *, node: str, next_timestamp: Callable[[], int], conf_state: ConfState = _EMPTY_CONF
    ) -> RaftLog:
        """The log that a journal contains. `conf_state` is used if the journal has no member list.

        The journal must be opened with `keep_payloads`; its recovered entries are moved out of it.
        """
        log = cls(
            journal.base_entry_id, journal.hard_state, node=node, next_timestamp=next_timestamp, conf_state=conf_state
        )
        if journal.conf_history:
            log._conf_history = list(msgspec.msgpack.decode(journal.conf_history, type=ConfHistory).known)
        else:
            log._record_conf_history()
        for entry, payload in zip(journal.recovered_entries, journal.recovered_payloads, strict=True):
            log._entries.append((to_library_command(entry, payload), entry.index, entry.term))
            log.size_bytes += len(payload) + 1
            if log._track_conf_change(entry):
                # The last process ended between writing the entry and its member list. Write the list now: after the
                # entry is compacted, it is the only record of the change.
                log._record_conf_history()
        log._flushed_index = log.last_index
        journal.recovered_entries.clear()
        journal.recovered_payloads.clear()
        return log

    @property
    def last_entry_id(self) -> EntryId:
        """The last entry."""
        _, index, term = self._entries[-1]
        return EntryId(index + self.library_offset, term)

    @property
    def last_index(self) -> int:
        """Index of the last entry."""
        return self._entries[-1][1] + self.library_offset

    @property
    def base_entry_id(self) -> EntryId:
        """The entry before the first one."""
        _, index, term = self._entries[0]
        return EntryId(index + self.library_offset, term)

    @property
    def first_index(self) -> int:
        """The first entry that can still be sent to peers."""
        return self._entries[0][1] + self.library_offset + 1

    @property
    def conf_state(self) -> ConfState:
        """The newest member list. A change is in force as soon as it is in the log, committed or not."""
        return self._conf_history[-1][1]

    @property
    def conf_index(self) -> int:
        """The entry of the newest membership change. The next change must wait until it is committed."""
        return self._conf_history[-1][0]

    def change_after_term(self, term: int) -> TermChange | None:
        """Return where the first term after this one begins; None if there is none, or its place was compacted."""
        position = bisect_right(self._entries, term, key=lambda entry: entry[2])
        if not 1 < position < len(self._entries):  # the base entry has no time
            return None
        before, after = (decode_entry(command[1:]) for command, _, _ in self._entries[position - 1 : position + 1])
        return TermChange(before.timestamp_ms, after.timestamp_ms)

    def demotes(self, peer: str) -> bool:
        """The newest membership change removes this member's vote."""
        return peer in self._conf_history[0][1].voters - self.conf_state.voters

    def committed_conf(self, committed: int) -> ConfState:
        """The newest committed member list."""
        return self.committed_conf_at(committed)[1]

    def committed_conf_at(self, committed: int) -> tuple[int, ConfState]:
        """The newest committed member list, with the index of its entry."""
        committed_confs = [(index, conf_state) for index, conf_state in self._conf_history if index <= committed]
        return (committed_confs or self._conf_history[:1])[-1]

    def electable(self, committed: int) -> frozenset[str]:
        """Members that can become leader.

        While the newest membership change is not committed, the list before it counts as well: a leader from that list
        may still truncate the change.
        """
        cache_key = (self.conf_version, self.conf_index <= committed)
        if self._electable[0] != cache_key:
            history = self._conf_history[-1:] if cache_key[1] else self._conf_history
            self._electable = (cache_key, frozenset().union(*(conf_state.electable for _, conf_state in history)))
        return self._electable[1]

    @property
    def flushed_index(self) -> int:
        """The last entry on this node's disk."""
        return self._flushed_index

    @property
    def flushed_term(self) -> int:
        """The newest term on this node's disk."""
        return self._flushed_term

    @property
    def has_unwritten(self) -> bool:
        """There are changes for `take_batch`."""
        return bool(self._unwritten)

    @property
    def required_batch(self) -> int:
        """The batch that must be on disk before a message about the current state may be sent."""
        return self._next_batch if self._unwritten else self._next_batch - 1

    @property
    def flushed_batch(self) -> int:
        """All batches up to this one are on disk."""
        return min(self._batches, default=self._next_batch) - 1

    def entry(self, index: int) -> Entry:
        """An entry, decoded. IndexError if it is not in the log."""
        position = index - self.first_index + 1
        if not 0 < position < len(self._entries):
            raise IndexError(f"entry {index} is not in the log")
        return decode_entry(self._entries[position][0][1:])

    def wire_entries(self, first_index: int, last_index: int) -> tuple[WireEntry, ...]:
        """As many entries of this range as one message carries."""
        entries, size, offset = [], 0, 1 - self.first_index
        for position in range(first_index + offset, last_index + offset + 1):
            command, _, term = self._entries[position]
            entries.append(WireEntry(term, command))
            size += len(command)
            if size >= MAX_APPEND_BYTES:
                break
        return tuple(entries)

    def term_at(self, index: int) -> int | None:
        """An entry's term; None if it is not in the log. Knows the base entry, too."""
        position = index - self.first_index + 1
        return self._entries[position][2] if 0 <= position < len(self._entries) else None

    def first_index_of_term(self, index: int) -> int:
        """The first entry with the same term as entry `index`."""
        term = self.term_at(index)
        while index > self.first_index and self.term_at(index - 1) == term:
            index -= 1
        return index

    def set_library_offset(self, applied: int) -> None:
        """Renumber the library's indexes so that entry `applied` is its entry 1. For a new core."""
        old_offset, self.library_offset = self.library_offset, applied - 1
        shift = old_offset - self.library_offset
        self._entries = [(command, index + shift, term) for command, index, term in self._entries]

    def compact(self, index: int) -> None:
        """Remove entries up to `index` from memory, and from disk with the next batch. The last one becomes the
        base."""
        count = min(index - self.first_index + 1, len(self._entries) - 1)
        if count > 0:
            size = sum(len(command) for command, _, _ in self._entries[1 : count + 1])
            self.size_bytes, self.compacted_bytes = self.size_bytes - size, self.compacted_bytes + size
            _, base_index, term = self._entries[count]
            self._entries = [(NO_OP, base_index, term), *self._entries[count + 1 :]]
            self._unwritten.append(CompactThrough(index))

    def tail_start(self, index: int, entries: int, size: int) -> int:
        """The entry before the longest part that ends with `index` and has at most so many entries and bytes."""
        position = index - self.first_index + 1
        minimum = max(0, position - entries)
        while position > minimum and (size := size - len(self._entries[position][0])) >= 0:
            position -= 1
        return position + self.first_index - 1

    def encode_committed_conf(self, committed: int) -> bytes:
        """The newest committed member list as a `ConfHistory`; it is sent with a snapshot."""
        return msgspec.msgpack.encode(ConfHistory((self.committed_conf_at(committed),)))

    def reset_to_snapshot(self, base: EntryId, conf_history: bytes) -> None:
        """Remove all entries and continue after `base`, which the database contains durably. `conf_history` comes
        from `encode_committed_conf` of the sender."""
        self.compacted_bytes += self.size_bytes
        self.size_bytes, self._removed_by_library = 0, []
        self._entries = [(NO_OP, base.index - self.library_offset, base.term)]
        self._conf_history = list(msgspec.msgpack.decode(conf_history, type=ConfHistory).known)
        self.conf_version += 1
        # Member lists first: if only one of the two is written, lists that are newer than the log do no harm.
        self._unwritten += [SaveConfHistory(conf_history), ResetAfter(base)]
        self._flushed_index = base.index
        self._batches = {number: (base.index, term) for number, (_, term) in self._batches.items()}

    def take_batch(self) -> tuple[int, list[Record]]:
        """Close the current batch. Returns its number and its changes in order."""
        records, self._unwritten = self._unwritten, []
        batch, self._next_batch = self._next_batch, self._next_batch + 1
        self._batches[batch] = (self.last_index, self.hard_state.term)
        return batch, records

    def on_batch_flushed(self, batch: int) -> None:
        """A batch is on disk."""
        flushed = self._batches.pop(batch, None)
        if flushed is not None:
            self._flushed_index, self._flushed_term = flushed  # _truncate lowers the index of batches in progress

    def restore_unconflicted(self) -> bool:
        """Take back entries that the library deleted and the message did not replace. Call after each message.

        Returns True if one of them changes the voters. The library has undone that change, so the caller must create a
        new core.
        """
        restored, self._removed_by_library = self._removed_by_library, []
        self._entries += restored
        return any(command[:1] == VOTER_CHANGE for command, _, _ in restored)

    # The library's interface (pysyncobj.journal.Journal). Indexes are the library's.

    def add(self, command: bytes, idx: int, term: int) -> None:
        if self._removed_by_library:
            removed = self._removed_by_library[0]
            if removed[1:] == (idx, term):
                if removed[0] != command:
                    raise LogConflict(f"entry {idx + self.library_offset} of term {term} has come with two contents")
                self._entries.append(self._removed_by_library.pop(0))
                return
            self._truncate()
        index = idx + self.library_offset
        entry, payload = self._finalize_entry(command[1:], index, term)
        command = to_library_command(entry, payload)
        self._entries.append((command, idx, term))
        self.size_bytes += len(command)
        self._unwritten.append(AppendRecord(index, term, payload))
        if self._track_conf_change(entry):
            self._record_conf_history()

    def _finalize_entry(self, payload: bytes, index: int, term: int) -> tuple[Entry, bytes]:
        """Set index, term and time of a new entry. An entry of another leader stays as it is, byte for byte."""
        draft = decode_entry(payload) if payload else Entry(0, 0, 0, self._node, ())
        if draft.index:
            return draft, payload
        if draft.term not in (0, term):  # the proposer relies on it: in no other term than the one it was sent in
            draft = Entry(0, 0, 0, self._node, ())
        entry = msgspec.structs.replace(draft, index=index, term=term, timestamp_ms=self._next_timestamp())
        return entry, msgspec.msgpack.encode(entry)

    def _track_conf_change(self, entry: Entry) -> bool:
        if entry.change is None or entry.index <= self.conf_index:
            return False
        self._conf_history = [*self._conf_history[-1:], (entry.index, self.conf_state.with_change(entry.change))]
        self.conf_version += 1
        return True

    def _record_conf_history(self) -> None:
        self._unwritten.append(SaveConfHistory(msgspec.msgpack.encode(ConfHistory(tuple(self._conf_history)))))

    def _truncate(self) -> None:
        """The leader has other entries than those that the library deleted: remove these from the journal as well."""
        self.size_bytes -= sum(len(command) for command, _, _ in self._removed_by_library)
        base, removed, self._removed_by_library = self.last_entry_id, self._removed_by_library, []
        # The newest member list may have come with a snapshot. Then no entry here has created it.
        position = self.conf_index - base.index - 1
        if 0 <= position < len(removed) and decode_entry(removed[position][0][1:]).change is not None:
            if len(self._conf_history) < 2 or base.index < self._conf_history[0][0]:
                raise LogConflict(
                    f"a cut after entry {base.index} would take the members of entry {self.conf_index} back"
                )
            # Before the truncation: if only this is written, the change is still in the log and is found there.
            del self._conf_history[-1]
            self._record_conf_history()
            self.conf_version += 1
        self._unwritten.append(TruncateAfter(base))
        self._flushed_index = min(self._flushed_index, base.index)
        self._batches = {number: (min(index, base.index), term) for number, (index, term) in self._batches.items()}

    def deleteEntriesFrom(self, entryFrom: int) -> None:
        if entryFrom < 1:
            raise LogConflict("the core wants to delete the log's base")
        self._removed_by_library = self._entries[entryFrom:]
        del self._entries[entryFrom:]

    def deleteEntriesTo(self, entryTo: int) -> None:
        raise LogConflict("the core does not compact")

    def clear(self) -> None:
        raise LogConflict("the core does not clear the log")

    def __getitem__(self, item: object) -> object:
        return self._entries[item]  # type: ignore[call-overload]

    def __len__(self) -> int:
        return len(self._entries)

    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        hard_state = HardState(term, votedForNodeId or "")
        if term < self.hard_state.term or (
            term == self.hard_state.term and self.hard_state.vote not in ("", hard_state.vote)
        ):
            raise LogConflict(f"the vote {hard_state} after the vote {self.hard_state}")
        if hard_state != self.hard_state:
            self.hard_state = hard_state
            self._unwritten.append(SaveHardState(hard_state))

    def getCurrentTerm(self) -> int:
        return self.hard_state.term

    def getVotedForNodeId(self) -> str | None:
        return self.hard_state.vote or None

    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:
        """Not stored: the database knows what is applied, and the leader sends the rest."""

    def getRaftCommitIndex(self) -> int:
        return 1

    def onOneSecondTimer(self) -> None:
        """Nothing to do."""

    def _destroy(self) -> None:
        """Nothing to do: the journal writer closes the disk."""
