"""Many observers in one process: `python -m tests.benchmarks.observer_process FOLDER PORTS VOTERS NAMES [CLUSTER]`.
PORTS, VOTERS and NAMES are JSON. An observer proposes the commands in the file NAME.commands, if there is one.

On their own hosts sixty observers would have their own CPUs and disks. Here they share a few cores with the voters, and
the benchmark measures what they cost the voters. So everything that the voters communicate with is production code:
node, core, connections and TLS. The rest is light: the journal is a file in memory, the state machine only counts, and
all observers run in one thread, since sixty interpreters would mostly measure process switching.
"""

from __future__ import annotations

import json
import selectors
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

import msgspec

from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.errors import Problem
from girginosvm.core.log_entries import AppliedPosition, ApplyResult, Entry
from girginosvm.core.logger import Logger
from girginosvm.daemon.process import raise_open_file_limit
from girginosvm.raft.apply.apply_thread import ApplyOutcome, CheckpointDone
from girginosvm.raft.apply.snapshot_files import SnapshotFiles, SnapshotResult, SnapshotTask
from girginosvm.raft.conf_state import initial_conf_state
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.log.journal_records import Record
from girginosvm.raft.log.journal_writer import write_batch
from girginosvm.raft.node_parts import InitialState
from girginosvm.raft.raw_node import RawNode
from girginosvm.raft.transport.tls_files import Address, TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport

MEMORY_DIRECTORY = "/dev/shm"
SEGMENT_BYTES = 1 << 20


class CountingStateMachine:
    """A state machine that stores only its position."""

    def __init__(self) -> None:
        self.position = AppliedPosition(0, 0, 0)

    def applied_index(self) -> int:
        return self.position.index

    def last_timestamp_ms(self) -> int:
        return self.position.at_ms

    def checkpoint(self) -> int:
        return self.position.index

    def snapshot(self, path: Path) -> AppliedPosition:
        raise OSError("observers send no snapshots in this benchmark")

    def install(self, path: Path) -> AppliedPosition:
        raise OSError("no member needs a snapshot in this benchmark")

    def apply(self, entry: Entry) -> ApplyResult:
        self.position = AppliedPosition(entry.index, entry.term, entry.timestamp_ms)
        return ApplyResult(tuple(b"" for _ in entry.commands))


class InlineJournalWriter:
    """Writes each batch during the step that submits it."""

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self._flushed = 0
        self.needs_step = False  # the next step has results to process; in production the thread would wake the node

    def submit(self, batch: int, records: Sequence[Record]) -> None:
        write_batch(self._journal, records)
        self._flushed, self.needs_step = batch, True

    def flushed_batch(self) -> int:
        return self._flushed

    def close(self) -> None:
        """Nothing to close."""


class InlineApplier:
    """Applies entries during the step that submits them. `needs_step` as in `InlineJournalWriter`."""

    def __init__(self, state_machine: CountingStateMachine) -> None:
        self._state_machine = state_machine
        self._done: list[ApplyOutcome] = []
        self.needs_step = False

    def submit(self, entries: Sequence[Entry]) -> None:
        self._done += [(entry, self._state_machine.apply(entry)) for entry in entries]
        self.needs_step = True

    def checkpoint(self) -> None:
        self._done.append(CheckpointDone(self._state_machine.checkpoint()))
        self.needs_step = True

    def install(self, path: Path) -> None:
        self._state_machine.install(path)

    def take_results(self) -> list[ApplyOutcome]:
        done, self._done = self._done, []
        return done


class InlineSnapshotStore:
    """Runs snapshot tasks. In this benchmark no member sends or receives snapshots."""

    def __init__(self, files: SnapshotFiles) -> None:
        self._files = files

    def submit(self, task: SnapshotTask) -> None:
        self._files.run(task)

    def take_results(self) -> list[SnapshotResult]:
        return []


class Observer:
    """An observer. Call `step` when a message arrives, or at `due_ms`."""

    def __init__(
        self, folder: Path, name: str, ports: dict[str, int], voters: list[str], directory: Path, cluster: str
    ) -> None:
        log = Logger(level="error").bind(member=name)
        directory.mkdir()
        state_machine, snapshots = CountingStateMachine(), directory / "snapshots"
        files = SnapshotFiles(DirectoryDisk(snapshots), snapshots, state_machine)
        journal = files.open_journal(DirectoryDisk(directory / "journal"), segment_bytes=SEGMENT_BYTES)
        self._journal_writer, self._applier = InlineJournalWriter(journal), InlineApplier(state_machine)
        credentials = TlsFiles(folder / "ca.crt", folder / f"{name}.pem", cluster)
        self.transport = TlsTransport(name, Address("127.0.0.1", ports[name]), credentials, log)
        conf_state = initial_conf_state(
            {member: f"127.0.0.1:{port}" for member, port in ports.items()}, frozenset(voters)
        )
        self._clock = SystemClock()
        self._node = RawNode(
            InitialState(name, conf_state, 0, 0),
            journal,
            self._journal_writer,
            self._applier,
            InlineSnapshotStore(files),
            self.transport,
            self._clock,
            SystemRandomSource(),
            log,
        )
        self.due_ms = 0
        commands = folder / f"{name}.commands"
        for command in msgspec.msgpack.decode(commands.read_bytes()) if commands.exists() else ():
            self._propose(command)

    @property
    def has_leader(self) -> bool:
        return bool(self._node.core.leader)

    def _propose(self, command: bytes) -> None:
        """Propose a command again and again, until it has a result."""
        self._node.propose(command, lambda result: self._propose(command) if isinstance(result, Problem) else None)

    def step(self) -> None:
        self._journal_writer.needs_step = self._applier.needs_step = False
        self.due_ms = self._node.step(self.transport.poll(0))
        needs_step = self._journal_writer.needs_step or self._applier.needs_step
        if needs_step or self.transport.has_buffered_input:  # buffered input: decrypted data that epoll does not report
            self.due_ms = 0


def run(folder: Path, ports: dict[str, int], voters: list[str], names: list[str], cluster: str = "") -> None:
    """Run the observers until SIGTERM. One selector watches the selectors of all transports."""
    directory = Path(tempfile.mkdtemp(prefix="girginosvm-bench-", dir=MEMORY_DIRECTORY))
    raise_open_file_limit()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    try:
        observers: list[Observer] = []
        selector = selectors.DefaultSelector()
        while True:
            # One after the other: this thread cannot do the TLS handshakes of hundreds of hosts within their time.
            if len(observers) < len(names) and (not observers or observers[-1].has_leader):
                name = names[len(observers)]
                observers.append(Observer(folder, name, ports, voters, directory / name, cluster))
                selector.register(observers[-1].transport.fileno(), selectors.EVENT_READ, observers[-1])
            now_ms = time.monotonic_ns() // 1_000_000
            due_observers = {observer: None for observer in observers if observer.due_ms <= now_ms}
            wait_s = 0.0 if due_observers else (min(observer.due_ms for observer in observers) - now_ms) / 1000
            due_observers |= {key.data: None for key, _ in selector.select(wait_s)}
            for observer in due_observers:
                observer.step()
    finally:
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    run(Path(sys.argv[1]), json.loads(sys.argv[2]), json.loads(sys.argv[3]), json.loads(sys.argv[4]), *sys.argv[5:])
