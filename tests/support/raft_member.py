"""A Raft member as a process: ``python -m tests.support.raft_member FOLDER NAME PORTS VOTERS``.

FOLDER holds NAME.pem and ca.crt; the process creates its socket there, NAME.sock. PORTS maps members to their ports and
VOTERS lists the first voters, both in JSON. SIGTERM stops the process. Its state machine counts commands: the command
``tally`` returns how often each one was executed. The log is compacted often.
"""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections import Counter
from pathlib import Path

from girginosvm.core import failpoints
from girginosvm.core.clock import SystemClock, SystemRandomSource
from girginosvm.core.log_entries import AppliedPosition, ApplyResult, Entry, SnapshotRejected
from girginosvm.core.logger import Logger
from girginosvm.raft.apply.apply_loop import Retention
from girginosvm.raft.apply.snapshot_files import SnapshotFiles
from girginosvm.raft.cluster_node import ClusterNode
from girginosvm.raft.conf_state import initial_conf_state
from girginosvm.raft.consensus.core import Timeouts
from girginosvm.raft.ipc.server import start_server
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.transport.tls_files import Address, TlsFiles
from girginosvm.raft.transport.tls_transport import TlsTransport


class CountingStateMachine:
    """Counts executed commands. The counts are kept in a file that each checkpoint and each install replaces."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.counts: Counter[str] = Counter()
        self.position = AppliedPosition(0, 0, 0)
        if path.exists():
            self._load(path)

    def applied_index(self) -> int:
        return self.position.index

    def last_timestamp_ms(self) -> int:
        return self.position.at_ms

    def checkpoint(self) -> int:
        self._save(self._path)
        return self.position.index

    def snapshot(self, path: Path) -> AppliedPosition:
        return self._save(path)

    def install(self, path: Path) -> AppliedPosition:
        snapshot = CountingStateMachine(path)
        if snapshot.position.index <= self.position.index:
            raise SnapshotRejected("the snapshot is not newer")
        self._load(path)
        self._save(self._path)
        return self.position

    def apply(self, entry: Entry) -> ApplyResult:
        self.counts.update(command.decode() for command in entry.commands)
        self.position = AppliedPosition(entry.index, entry.term, entry.timestamp_ms)
        return ApplyResult(tuple(self._execute(command) for command in entry.commands), ("tally",))

    def _execute(self, command: bytes) -> bytes:
        return json.dumps(self.counts).encode() if command == b"tally" else b"did " + command[:16]

    def _save(self, path: Path) -> AppliedPosition:
        position, counts = self.position, self.counts.copy()  # can run at the same time as apply, which only adds
        draft = path.with_suffix(".draft")
        draft.write_text(json.dumps([position.index, position.term, position.at_ms, counts]))
        draft.rename(path)
        return position

    def _load(self, path: Path) -> None:
        *position, counts = json.loads(path.read_text())
        self.position, self.counts = AppliedPosition(*position), Counter(counts)


async def run(folder: Path, name: str, ports: dict[str, int], voters: list[str]) -> None:
    log = Logger(level="warning").bind(member=name)
    credentials = TlsFiles(folder / "ca.crt", folder / f"{name}.pem")
    conf_state = initial_conf_state(
        {member: f"127.0.0.1:{ports[member]}" for member in {*voters, name}}, frozenset(voters)
    )
    (folder / name).mkdir(exist_ok=True)
    state_machine = CountingStateMachine(folder / name / "tally.json")
    snapshots = folder / name / "snapshots"
    files = SnapshotFiles(DirectoryDisk(snapshots), snapshots, state_machine, chunk_bytes=4096)
    cluster = ClusterNode(
        files.open_journal(DirectoryDisk(folder / name / "journal"), segment_bytes=1 << 12),
        files,
        state_machine,
        SystemClock(),
        SystemRandomSource(),
        log,
        TlsTransport(name, Address("127.0.0.1", ports[name]), credentials, log),
        member=name,
        conf_state=conf_state,
        timeouts=Timeouts(proposal_timeout_ms=2000),
        retention=Retention(compact_after_entries=100, trailing_entries=20),
    )
    await serve_until_stopped(cluster, folder / f"{name}.sock", name, log)


async def serve_until_stopped(cluster: ClusterNode, socket: Path, name: str, log: Logger) -> None:
    """Run the member and its socket until SIGTERM."""
    await cluster.start()
    server = await start_server(socket, cluster, release="test", member=name, logger=log)
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    await stop.wait()
    server.close()
    await cluster.stop()


def main() -> None:
    """Run the member that the command line describes."""
    failpoints.enable_failpoints(sys.argv[2])
    asyncio.run(run(Path(sys.argv[1]), sys.argv[2], json.loads(sys.argv[3]), json.loads(sys.argv[4])))


if __name__ == "__main__":
    main()
