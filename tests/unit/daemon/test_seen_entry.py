"""The agent flushes the position of an entry before it acts on it, and the Raft process applies the log up to there."""

from __future__ import annotations

import asyncio
import errno
import io
import os
import threading
from types import SimpleNamespace

import pytest

from girginosvm.core.log_entries import Entry
from girginosvm.core.logger import Logger
from girginosvm.daemon import seen_entry
from girginosvm.daemon.seen_entry import Position, SeenEntry, entries_to_repeat, read_position


class Agent:
    """``position`` is that of its database."""

    def __init__(self, path):
        self.path, self.position, self.output = path, Position(5, 500), io.StringIO()
        self.seen = SeenEntry(path, "n1", self._read, Logger(self.output))

    async def _read(self, fetch):
        return fetch(SimpleNamespace(applied_index=self.position.log_index, log_time_ms=self.position.at_ms))

    async def read(self, *position):
        self.position = Position(*position)
        return await self.seen.read(lambda reader: reader.applied_index)


@pytest.fixture
def agent(tmp_path):
    return Agent(tmp_path / "seen")


@pytest.fixture
def flushes(monkeypatch, agent):
    """The position in the file at each flush."""
    flushed = []
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: flushed.append(read_position(agent.path, "n1").log_index))
    return flushed


async def test_result_comes_after_the_flush_and_reads_of_one_entry_share_it(agent, flushes):
    assert await asyncio.gather(*(agent.read(5, 500) for _ in range(20))) == [5] * 20
    assert flushes == [5]
    await agent.read(5, 500)

    async def propose(command):
        agent.position = Position(6, 600)
        return command

    assert (await agent.seen.propose(propose, "answer"), flushes) == ("answer", [5, 6])


async def test_next_process_knows_that_its_database_is_behind_and_never_lowers_the_position(agent):
    await agent.read(9, 900)
    later = Agent(agent.path)
    await later.read(5, 500)
    assert (await later.seen.is_database_behind(), read_position(agent.path, "n1")) == (True, Position(9, 900))
    later.position = Position(9, 900)
    assert not await later.seen.is_database_behind()


async def test_file_of_another_member_or_with_any_damaged_byte_counts_as_none(agent):
    await agent.read(9, 900)
    data = agent.path.read_bytes()
    assert read_position(agent.path, "n2") == Position()
    for end in range(len(data)):
        for damaged in (data[:end], data[:end] + bytes([data[end] ^ 1]) + data[end + 1 :]):
            agent.path.write_bytes(damaged)
            assert read_position(agent.path, "n1") == Position()


async def test_failing_disk_is_logged_once_and_stops_no_work(agent, monkeypatch):
    def fail(descriptor):
        raise OSError(errno.EIO, "Input/output error")

    monkeypatch.setattr(os, "fdatasync", fail)
    assert [await agent.read(index, 0) for index in (5, 6)] == [5, 6]
    assert agent.output.getvalue().count("seen-entry.failed") == 1


async def test_hanging_disk_holds_only_the_first_read_up(agent, monkeypatch):
    responds = threading.Event()
    monkeypatch.setattr(os, "fdatasync", lambda descriptor: responds.wait(60))
    monkeypatch.setattr(seen_entry, "_FLUSH_LIMIT_S", 0.01)
    try:
        assert [await agent.read(index, 0) for index in (5, 6)] == [5, 6]
        assert agent.output.getvalue().count("seen-entry.stalled") == 1
    finally:
        responds.set()


@pytest.mark.parametrize(
    ("seen", "applied", "repeated"),
    [
        (Position(5, 500), 3, [4, 5]),
        (Position(5, 500), 2, [3, 4, 5]),
        (Position(5, 500), 5, []),
        (Position(5, 500), 6, []),
        (Position(), 3, []),
        pytest.param(Position(5, 500), 1, [], id="journal-begins-later"),
        pytest.param(Position(8, 800), 3, [], id="journal-ends-earlier"),
        pytest.param(Position(5, 499), 3, [], id="other-entry"),
    ],
)
def test_only_entries_that_were_seen_are_applied_without_a_leader(seen, applied, repeated):
    journal = [Entry(index, 1, 100 * index, "n1", ()) for index in range(3, 8)]
    assert [entry.index for entry in entries_to_repeat(seen, journal, applied)] == repeated
