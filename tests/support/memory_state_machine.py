"""A state machine that records the entries it applies, and a cluster of one member with it."""

from pathlib import Path

import msgspec

from girginosvm.core.log_entries import (
    AppliedPosition,
    ApplyHalted,
    ApplyResult,
    Entry,
    SnapshotRejected,
    UpgradeRequired,
)
from girginosvm.core.logger import Logger
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.single_node import SingleNode
from tests.support.power_loss_disk import PowerLossDisk

LOG = Logger(level="error")


class FakeClock:
    def __init__(self) -> None:
        self.wall, self.mono = 1_000_000, 0

    def wall_ms(self) -> int:
        return self.wall

    def monotonic_ms(self) -> int:
        return self.mono


class RecordingStateMachine:
    """Keeps applied entries in memory. Its snapshots are files on `snapshots`, which may lose power."""

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.halt_at = 0
        self.upgrade_reason = ""  # why no snapshot can be installed before an upgrade
        self.snapshots = PowerLossDisk()

    def applied_index(self) -> int:
        return self.entries[-1].index if self.entries else 0

    def last_timestamp_ms(self) -> int:
        return self.entries[-1].timestamp_ms if self.entries else 0

    def apply(self, entry: Entry) -> ApplyResult:
        if entry.index == self.halt_at:
            raise ApplyHalted("told to")
        self.entries.append(entry)
        return ApplyResult(tuple(b"did " + command for command in entry.commands), ("vm",))

    def checkpoint(self) -> int:
        return self.applied_index()

    def snapshot(self, path: Path) -> AppliedPosition:
        data = msgspec.msgpack.encode(self.entries)
        self.snapshots.create(path.name, len(data))
        self.snapshots.write(path.name, 0, data)
        self.snapshots.flush(path.name)
        return self.position

    def install(self, path: Path) -> AppliedPosition:
        if self.upgrade_reason:
            raise UpgradeRequired(self.upgrade_reason)
        entries = msgspec.msgpack.decode(self.snapshots.read(path.name), type=list[Entry])
        if entries[-1].index < self.applied_index():
            raise SnapshotRejected("it is older")
        self.entries = entries
        return self.position

    @property
    def position(self) -> AppliedPosition:
        last = self.entries[-1] if self.entries else Entry(0, 0, 0, "", ())
        return AppliedPosition(last.index, last.term, last.timestamp_ms)

    @property
    def commands(self) -> list[bytes]:
        return [command for entry in self.entries for command in entry.commands]


def single_node(disk: PowerLossDisk, state_machine: RecordingStateMachine) -> SingleNode:
    return SingleNode(Journal(disk, segment_bytes=1 << 16), state_machine, FakeClock(), LOG, node="n1")
