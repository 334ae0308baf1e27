"""Commits of a single node in this process, with journal, state machine and database, beside the speed of the disk."""

from __future__ import annotations

import asyncio
import itertools
import os
import statistics
import time
from pathlib import Path

import apsw
import msgspec

from girginosvm.core import codec, ids
from girginosvm.core.access import Actor, Role
from girginosvm.core.clock import SystemClock
from girginosvm.core.codec import Envelope
from girginosvm.core.logger import Logger
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.registry import REGISTRY
from girginosvm.raft.log.disk import DirectoryDisk
from girginosvm.raft.log.journal import SEGMENT_BYTES, Journal
from girginosvm.raft.single_node import SingleNode
from girginosvm.state.state_machine import SqliteStateMachine
from tests.benchmarks.result_table import file_system_of, print_row, ratio

SECONDS = 2.0
ROOT = Actor(kind="local", id="local", name="root", role=Role.ADMIN)
_numbers = itertools.count(1)


def create_command() -> bytes:
    """Return a minimal write: the row of a token, its event and its outcome."""
    number = next(_numbers)
    body = RecordToken(name=f"t{number}", role="viewer", token_hash=f"{number:064x}")
    at_ms = time.time_ns() // 1_000_000
    return codec.encode(
        Envelope(
            ids.uuid7(at_ms, number.to_bytes(10)),
            ROOT,
            "",
            "RecordToken",
            1,
            msgspec.Raw(codec.encode(body)),
            request_digest=b"d" * 32,
        )
    )


async def commits_per_s(folder: Path, clients: int) -> tuple[float, float]:
    """Return the commits per second, and the journal bytes of each."""
    state_machine = SqliteStateMachine(folder / "state.db", REGISTRY, Logger(level="error"), incarnation="bench")
    journal = Journal(DirectoryDisk(folder / "journal"))
    node = SingleNode(journal, state_machine, SystemClock(), Logger(level="error"), node="n1")
    await node.start()
    await node.propose(state_machine.schema_command(ids.uuid7(time.time_ns() // 1_000_000, bytes(10)), "n1") or b"")
    completed, sent_bytes, end = 0, 0, time.perf_counter() + SECONDS

    async def client() -> None:
        nonlocal completed, sent_bytes
        while time.perf_counter() < end:
            data = create_command()
            outcome = codec.decode_outcome(await node.propose(data))
            assert outcome.problem is None, outcome.problem
            completed, sent_bytes = completed + 1, sent_bytes + len(data)

    await asyncio.gather(*(client() for _ in range(clients)))
    await node.stop()
    state_machine.close()
    return completed / SECONDS, sent_bytes / completed


def fdatasync_per_s(folder: Path, size: int) -> float:
    """Return how many records of `size` bytes one writer can write per second, each followed by fdatasync(2). The file
    is preallocated as the journal does it (posix_fallocate(3) and one fsync(2))."""
    descriptor = os.open(folder / "probe", os.O_WRONLY | os.O_CREAT, 0o600)
    os.posix_fallocate(descriptor, 0, SEGMENT_BYTES)
    os.fsync(descriptor)
    count, offset, end = 0, 0, time.perf_counter() + SECONDS
    while time.perf_counter() < end:
        os.pwrite(descriptor, b"x" * size, offset)
        os.fdatasync(descriptor)
        count, offset = count + 1, (offset + size) % (SEGMENT_BYTES - size)
    os.close(descriptor)
    return count / SECONDS


def fdatasync_after_pause_ms(folder: Path, size: int) -> float:
    """Return the median time of such a write after a pause of 1 ms. Virtual disks become idle in less. A single client
    of a cluster meets an idle disk at each write, many clients hardly ever."""
    descriptor = os.open(folder / "probe", os.O_WRONLY)

    def write() -> float:
        time.sleep(0.001)
        began = time.perf_counter()
        os.pwrite(descriptor, b"x" * size, 0)
        os.fdatasync(descriptor)
        return (time.perf_counter() - began) * 1000

    median_ms = statistics.median(write() for _ in range(300))
    os.close(descriptor)
    return median_ms


def sqlite_transactions_per_s(folder: Path, size: int) -> float:
    """Return the transactions per second that insert one row of `size` bytes, with WAL and synchronous=FULL."""
    db = apsw.Connection(str(folder / "plain.db"))
    for pragma in ("journal_mode=wal", "synchronous=full"):
        db.execute(f"pragma {pragma}").fetchall()
    db.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, data BLOB)")
    count, end = 0, time.perf_counter() + SECONDS
    while time.perf_counter() < end:
        db.execute("INSERT INTO t (data) VALUES (?)", (b"x" * size,))
        count += 1
    db.close()
    return count / SECONDS


def measure(folder: Path) -> None:
    """Measure commits with 1, 8 and 64 clients."""
    size = 0
    for clients in (1, 8, 64):
        client_folder = folder / f"clients-{clients}"
        client_folder.mkdir()
        commits, bytes_per_command = asyncio.run(commits_per_s(client_folder, clients))
        size = size or int(bytes_per_command) + 100  # plus the overhead of entry and record
        if clients == 1:
            fdatasync_rate, sqlite_rate = fdatasync_per_s(folder, size), sqlite_transactions_per_s(folder, size)
            file_system = file_system_of(folder)
            print_row(
                "one fdatasync per write, one writer",
                "",
                f"{fdatasync_rate:,.0f} /s: {size} bytes, preallocated, {file_system}",
            )
            print_row(
                "the same, after a pause of 1 ms each", "", f"{fdatasync_after_pause_ms(folder, size):.2f} ms each"
            )
            print_row(
                "SQLite alone, synchronous=FULL, one writer", "", f"{sqlite_rate:,.0f} /s: same bytes, one row each"
            )
        print_row(
            f"commits in one process, {clients} clients",
            f"{commits:,.0f} /s",
            f"fdatasync {ratio(commits, fdatasync_rate)}, SQLite {ratio(commits, sqlite_rate)}",
        )
