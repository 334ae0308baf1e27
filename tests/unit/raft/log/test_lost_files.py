"""Lost and damaged files of a real journal and a real database: the same state again, or a clear error."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from girginosvm.core import codec
from girginosvm.core.clock import SystemClock, SystemRandomSource, new_request_id
from girginosvm.core.errors import HostError
from girginosvm.core.logger import Logger
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import Journal
from girginosvm.raft.single_node import SingleNode
from girginosvm.state import sqlite as dbs
from girginosvm.state.fingerprint import Fingerprint, fingerprint
from girginosvm.state.state_machine import SqliteStateMachine
from tests.support.sample_feature import REGISTRY, HalfToy, MakeToy
from tests.support.sample_state_machine import StateMachineHarness

LOG = Logger(level="error")


class Files:
    """The files of one node."""

    def __init__(self, root: Path) -> None:
        self.db = root / "db/state.db"
        self.journal = root / "journal"
        self._harness = StateMachineHarness(root / "words.db")  # only to create envelopes

    @asynccontextmanager
    async def running(self, **options: int) -> AsyncIterator[SingleNode]:
        """The running node, composed as in the raft process."""
        disk = DirectoryDisk(self.journal)
        machine = SqliteStateMachine(self.db, REGISTRY, LOG, incarnation="one")
        try:
            node = SingleNode(
                Journal(disk, segment_bytes=4096, applied_index=machine.applied_index()),
                machine,
                SystemClock(),
                LOG,
                node="n1",
                **options,
            )
        except BaseException:
            machine.close()
            disk.close()
            raise
        await node.start()
        migration = machine.schema_command(new_request_id(SystemClock(), SystemRandomSource()), "n1")
        if migration is not None:
            await node.propose(migration)
        yield node
        await node.stop()
        machine.close()

    async def create_toys(self, node: SingleNode, *names: str) -> None:
        """Create toys, each with a command that fails."""
        for name in names:
            for command in (MakeToy(name=name), HalfToy(name=name)):
                request_id = new_request_id(SystemClock(), SystemRandomSource())
                await node.propose(codec.encode(self._harness.envelope(command, request_id=request_id)))

    def fingerprint(self) -> Fingerprint:
        db = dbs.open_reader(self.db)
        try:
            return fingerprint(db)
        finally:
            db.close()

    def lose_database(self) -> None:
        for file in self.db.parent.iterdir():
            file.unlink()

    def close(self) -> None:
        self._harness.close()


@pytest.fixture
def files(tmp_path: Path):
    node_files = Files(tmp_path)
    yield node_files
    node_files.close()


async def test_lost_database_is_rebuilt_from_the_journal(files: Files) -> None:
    async with files.running() as node:
        await files.create_toys(node, *(f"toy{n}" for n in range(20)))
    before = files.fingerprint()
    files.lose_database()
    async with files.running() as node:
        assert node.status().applied_index == before.index
        assert files.fingerprint() == before
        await files.create_toys(node, "later")
    assert files.fingerprint().index > before.index


async def test_lost_database_with_compacted_journal_is_refused(files: Files) -> None:
    async with files.running(compact_after_entries=10) as node:
        await files.create_toys(node, *(f"toy{n}" for n in range(60)))
        assert node.status().first_index > 1
    files.lose_database()
    with pytest.raises(HostError, match="ends at log entry 0, the Raft log begins at") as error_info:
        async with files.running():
            pass
    assert error_info.value.code == "database-behind"


async def test_damaged_last_record_is_refused_if_it_was_applied(files: Files) -> None:
    """From the journal alone it looks like an interrupted write that was never acknowledged."""
    async with files.running() as node:
        await files.create_toys(node, "top")
    segment = sorted(files.journal.iterdir())[-1]
    data = bytearray(segment.read_bytes())
    data[len(data.rstrip(b"\0")) - 5] ^= 0x40
    segment.write_bytes(data)
    with pytest.raises(HostError, match="the Raft log has lost entries") as error_info:
        async with files.running():
            pass
    assert error_info.value.code == "journal-behind"
    assert segment.read_bytes() == bytes(data), "the file must stay as it is for a repair"
