"""The state machine of the Raft simulation: a few registers, whose operations can be checked for linearizability."""

from __future__ import annotations

import random
from pathlib import Path

import msgspec

from girginosvm.core.log_entries import AppliedPosition, ApplyHalted, ApplyResult, Entry, SnapshotRejected
from tests.simulation.raft.disk import Disk
from tests.simulation.raft.invariants import InvariantViolation


class Put(msgspec.Struct, frozen=True):
    """Sets the register `key` to `value`. `id` is the request id."""

    id: str
    key: str
    value: str


class RegisterStateMachine:
    """A state machine of registers. A power loss resets it to its last checkpoint."""

    def __init__(self, *, dedup: bool = True) -> None:
        self.entries: list[Entry] = []
        self.registers: dict[str, str] = {}
        self.outcomes: dict[str, bytes] = {}
        self.executed: list[str] = []
        self.checkpoint_index = 0
        self.dedup = dedup
        self.snapshots = Disk()

    def applied_index(self) -> int:
        return self.entries[-1].index if self.entries else 0

    def last_timestamp_ms(self) -> int:
        return self.entries[-1].timestamp_ms if self.entries else 0

    def checkpoint(self) -> int:
        self.checkpoint_index = self.applied_index()
        return self.checkpoint_index

    def snapshot(self, path: Path) -> AppliedPosition:
        data = msgspec.msgpack.encode(self.entries)
        self.snapshots.create(path.name, len(data))
        self.snapshots.write(path.name, 0, data)
        return self._last_position()

    def install(self, path: Path) -> AppliedPosition:
        """Replace the state by a snapshot, in one durable transaction."""
        entries = msgspec.msgpack.decode(self.snapshots.read(path.name), type=list[Entry])
        if len(entries) < self.applied_index():
            raise SnapshotRejected("the snapshot is older")
        self.entries, self.registers, self.outcomes, self.executed = [], {}, {}, []
        for entry in entries:
            self.apply(entry)
        self.checkpoint()
        return self._last_position()

    def _last_position(self) -> AppliedPosition:
        entry = self.entries[-1]
        return AppliedPosition(entry.index, entry.term, entry.timestamp_ms)

    def apply(self, entry: Entry) -> ApplyResult:
        if entry.index != self.applied_index() + 1:
            raise ApplyHalted(f"entry {entry.index} after {self.applied_index()}")
        if self.entries and entry.timestamp_ms < self.entries[-1].timestamp_ms:
            raise InvariantViolation(f"the log's time went back at entry {entry.index}")
        outcomes = []
        for data in entry.commands:
            put = msgspec.msgpack.decode(data, type=Put)
            if not self.dedup or put.id not in self.outcomes:
                self.registers[put.key] = put.value
                self.outcomes[put.id] = b"%d" % entry.index
                self.executed.append(put.id)
            outcomes.append(self.outcomes[put.id])
        self.entries.append(entry)
        return ApplyResult(tuple(outcomes))

    def reopen(self, rng: random.Random | None) -> RegisterStateMachine:
        if rng is None:
            return self
        restarted = RegisterStateMachine(dedup=self.dedup)
        for entry in self.entries[: self.checkpoint_index]:
            restarted.apply(entry)
        restarted.checkpoint_index = self.checkpoint_index
        return restarted
