"""Short reads on the event loop: their time limit, their cache, and their consistency."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import apsw
import pytest

from girginosvm.core.errors import NotFound, Unavailable
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state import sqlite as dbs
from girginosvm.state.reader import Reader, ReaderPool, lift_read_deadline

LONG = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?) SELECT count(*) AS i FROM n"


class Database:
    """A database with a writer and readers. `threads` lists the thread of each read."""

    def __init__(self, path: Path) -> None:
        self.writer = dbs.open_writer(path)
        self.writer.execute(
            "CREATE TABLE machine_state "
            "(applied_index INTEGER, at_ms INTEGER, incarnation TEXT, feature_level INTEGER);"
            "INSERT INTO machine_state VALUES (1, 0, 'x', 1)"
        )
        self.readers = ReaderPool(path)
        self.threads: list[int] = []

    def commit(self) -> None:
        self.writer.execute("UPDATE machine_state SET applied_index = applied_index + 1")

    def index(self, reader: Reader) -> int:
        self.threads.append(threading.get_ident())
        return reader.applied_index

    def count(self, steps: int):
        def fetch(reader: Reader) -> int:
            self.threads.append(threading.get_ident())
            return int(reader.all(LONG, (steps,))[0]["i"])

        return fetch


@pytest.fixture
def database(tmp_path: Path) -> Iterator[Database]:
    created = Database(tmp_path / "state.db")
    yield created
    created.readers.close()
    created.writer.close()


async def test_long_read_is_repeated_in_a_thread(database: Database) -> None:
    event_loop_thread = threading.get_ident()
    assert await database.readers.read_inline(database.count(10)) == 10
    assert database.threads == [event_loop_thread]
    assert await database.readers.read_inline(database.count(300_000)) == 300_000
    assert database.threads[1] == event_loop_thread
    assert database.threads[2] != event_loop_thread
    assert await database.readers.read_inline(database.count(10)) == 10


async def test_interrupted_read_leaves_no_transaction_open(database: Database) -> None:
    """SQLite checks the deadline every 4,000 steps of a statement, over all its runs. So the ROLLBACK is interrupted
    once in some 1,300 reads."""

    def exceed_deadline(reader: Reader) -> int:
        database.readers._inline_deadline_s = 0.0
        return reader.applied_index

    for state in range(1, 4001):
        assert await database.readers.read_inline(exceed_deadline) == (state - 1) // 1000 + 1
        if state % 1000 == 0:
            database.commit()


async def test_read_that_begins_after_its_deadline_leaves_no_transaction_open(database, monkeypatch) -> None:
    """On a busy host, the deadline can pass before BEGIN. That is then interrupted too, once in some 1,300 reads."""
    monkeypatch.setattr("girginosvm.state.reader.MAX_INLINE_READ_S", -1.0)
    for _ in range(4000):
        assert await database.readers.read_inline(database.index) == 1


async def test_cached_result_is_reused_until_the_next_commit(database: Database) -> None:
    for state in range(1, 6):
        results = [await database.readers.read_inline(database.index, cache_key="index") for _ in range(3)]
        assert results == [state] * 3
        assert len(database.threads) == state
        database.commit()


async def test_every_commit_is_visible_to_the_next_read(database: Database) -> None:
    for state in range(1, 101):
        assert await database.readers.read_inline(database.index, cache_key=state % 3) == state
        if state % 2:
            assert await database.readers.read_inline(database.index) == state
            assert await database.readers.read_inline(database.index, cache_key="other") == state
        database.commit()


async def test_rolled_back_change_is_not_visible(database: Database) -> None:
    assert await database.readers.read_inline(database.index, cache_key="index") == 1
    database.writer.execute("BEGIN IMMEDIATE; UPDATE machine_state SET applied_index = 99")
    assert await database.readers.read_inline(database.index, cache_key="index") == 1
    database.writer.execute("ROLLBACK")
    assert await database.readers.read_inline(database.index, cache_key="index") == 1


async def test_errors_are_not_cached(database: Database) -> None:
    def missing(reader: Reader) -> int:
        if reader.applied_index == 1:
            raise NotFound("vm-missing", "not here")
        return reader.applied_index

    for _ in range(2):
        with pytest.raises(NotFound):
            await database.readers.read_inline(missing, cache_key="it")
    database.commit()
    assert await database.readers.read_inline(missing, cache_key="it") == 2


async def test_cache_is_limited_and_excludes_long_reads(database: Database) -> None:
    for number in range(100):
        await database.readers.read_inline(database.index, cache_key=number)
    assert len(database.readers._cache) <= 32
    before = len(database.threads)
    for _ in range(2):
        await database.readers.read_inline(database.count(300_000), cache_key="long")
    assert len(database.threads) == before + 4


def test_fetch_all_returns_rows_as_dictionaries(tmp_path: Path) -> None:
    db = apsw.Connection(str(tmp_path / "x.db"))
    assert dbs.fetch_all(db, "CREATE TABLE t (a)") == []
    assert dbs.fetch_all(db, "SELECT a FROM t") == []
    db.execute("INSERT INTO t VALUES (1), (2)")
    assert dbs.fetch_all(db, "SELECT a, a + 1 AS b FROM t ORDER BY a") == [{"a": 1, "b": 2}, {"a": 2, "b": 3}]


async def test_lifted_deadline_counts_for_its_own_task_only(database: Database) -> None:
    lift_read_deadline()
    assert await database.readers.read(database.count(300_000), deadline_s=0) == 300_000
    with pytest.raises(Unavailable, match="took longer than 0 s"):
        await asyncio.create_task(database.readers.read(database.count(300_000), deadline_s=0))


async def test_work_of_a_reconciler_waits_for_slow_reads_but_its_round_does_not(database: Database) -> None:
    counts = []

    async def read() -> None:
        counts.append(await database.readers.read(database.count(300_000), deadline_s=0))

    async def work() -> None:
        await read()
        await asyncio.create_task(read())

    async with asyncio.TaskGroup() as group:
        WorkQueue(group, lambda: None, Mock(), backoff_s=0).submit("vm", work)
    assert counts == [300_000, 300_000]
    with pytest.raises(Unavailable, match="took longer than 0 s"):
        await read()


async def test_further_connections_are_open_only_while_reads_wait_for_one(database: Database, monkeypatch) -> None:
    def count_connections() -> int:
        return sum(db.filename == database.writer.filename for db in apsw.connections()) - 1

    monkeypatch.setattr("girginosvm.state.reader._KEEP_CONNECTIONS_S", 600)
    barrier = threading.Barrier(4, timeout=60)
    await asyncio.gather(*(database.readers.read(lambda _: barrier.wait(), deadline_s=60) for _ in range(4)))
    await database.readers.read(database.index)
    assert count_connections() == 4
    database.readers._keep_connections_until_s = 0
    for _ in range(4):
        await database.readers.read(database.index)
    assert count_connections() == 1
    monkeypatch.setattr("girginosvm.state.reader._WAIT_FOR_CONNECTION_S", 60)
    assert await asyncio.gather(*(database.readers.read(database.index) for _ in range(20))) == [1] * 20
    assert count_connections() == 1
