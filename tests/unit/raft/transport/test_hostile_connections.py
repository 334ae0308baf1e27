"""Hostile connections to the Raft port of running members: they are closed, and the cluster keeps working."""

from __future__ import annotations

import asyncio
import contextlib
import os
import pickle
import socket
import ssl
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.log_entries import ConfChange
from girginosvm.raft import messages
from girginosvm.raft.messages import (
    MAX_FRAME_BYTES,
    AppendEntries,
    AppendResponse,
    HigherTerm,
    Message,
    PreVoteResponse,
    TimeoutNow,
    VoteRequest,
    VoteResponse,
)
from girginosvm.raft.transport.tls_files import TlsFiles
from tests.support.certificates import Authority
from tests.support.raft_processes import RaftProcesses

pytestmark = pytest.mark.soak

TIMEOUT_S = 20.0
MAX_MEMORY_GROWTH_BYTES = 12 * 1024 * 1024
PICKLED = pickle.dumps(print)


class AttackedCluster:
    """Three members that process writes. `target` is the one that the test attacks, at first the leader."""

    def __init__(self, trio: RaftProcesses, authority: Authority) -> None:
        self.trio = trio
        self.authority = authority
        self.target = ""
        self.write_count = 0

    @property
    def port(self) -> int:
        return self.trio.port(self.target)

    async def write(self) -> None:
        """Write continuously through a member that is not attacked."""
        other = next(name for name in self.trio.names if name != self.target)
        while True:
            with contextlib.suppress(Problem):
                await self.trio.clients[other].propose(b"work")
                self.write_count += 1

    def resident_bytes(self) -> int:
        row = Path(f"/proc/{self.trio.processes[self.target].pid}/statm").read_text()
        return int(row.split()[1]) * os.sysconf("SC_PAGESIZE")

    async def expect_writes(self, count: int = 20) -> None:
        """Wait for this number of further writes, and check that no member has halted."""
        expected = self.write_count + count
        async with asyncio.timeout(TIMEOUT_S):
            while self.write_count < expected:  # noqa: ASYNC110 - with a timeout
                await asyncio.sleep(0.005)
        for name in self.trio.names:
            status = await self.trio.status(name)
            assert status is None or not status.halt_reason

    async def expect_unaffected(self, attack: Callable[[], Awaitable[None]]) -> None:
        """Run an attack. Writes must continue during it and after it, and memory must not grow."""
        before = self.resident_bytes()
        task = asyncio.create_task(attack())
        await self.expect_writes()
        await task
        await self.expect_writes()
        assert self.resident_bytes() - before < MAX_MEMORY_GROWTH_BYTES

    async def connect(self, tls_files: TlsFiles | None = None) -> AttackerConnection:
        """A TLS connection to the attacked member."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if tls_files is not None:
            context.load_cert_chain(tls_files.certificate_and_key)
        return AttackerConnection(*await asyncio.open_connection("127.0.0.1", self.port, ssl=context))

    async def connect_without_tls(self) -> AttackerConnection:
        return AttackerConnection(*await asyncio.open_connection("127.0.0.1", self.port))


class AttackerConnection:
    """A connection that the test uses for an attack."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    def send_frame(self, data: bytes) -> None:
        self.writer.write(len(data).to_bytes(4) + data)

    def send(self, term: int, body: Message) -> None:
        self.send_frame(messages.encode(term, body))

    async def is_closed(self) -> bool:
        """Wait until the member closes the connection. False after a timeout."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while await self.reader.read(65536):
                    pass
        except TimeoutError:
            return False
        except OSError:
            pass  # a reset closes it as well
        self.writer.close()
        return True


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[AttackedCluster]:
    authority = Authority(tmp_path)
    trio = RaftProcesses(authority, tmp_path)
    async with trio.running():
        for name in trio.names:
            await trio.wait_until_rejoined(name)
        attacked = AttackedCluster(trio, authority)
        attacked.target = await trio.leader()
        work = asyncio.create_task(attacked.write())
        yield attacked
        work.cancel()


async def add_observer(cluster: AttackedCluster, name: str = "o1") -> TlsFiles:
    """Add an observer. The test uses its certificate."""
    await change_members(cluster, ConfChange("add", name, "127.0.0.1:1"))
    return cluster.authority.credentials(name)


async def change_members(cluster: AttackedCluster, change: ConfChange) -> None:
    """Change the members through the leader, and retry until that is possible."""
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            with contextlib.suppress(Problem):
                await cluster.trio.clients[await cluster.trio.leader()].propose_conf_change(change)
                return
            await asyncio.sleep(0.05)


@pytest.mark.parametrize("garbage", [b"GET / HTTP/1.1\r\n\r\n", len(PICKLED).to_bytes(4) + PICKLED, b"\xff" * 4096])
async def test_connection_without_tls_is_closed(cluster: AttackedCluster, garbage: bytes) -> None:
    async def attack() -> None:
        for _ in range(20):
            connection = await cluster.connect_without_tls()
            connection.writer.write(garbage + bytes(70_000))
            assert await connection.is_closed()

    await cluster.expect_unaffected(attack)


async def test_tls_1_2_is_refused(cluster: AttackedCluster) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    context.load_cert_chain(cluster.authority.credentials("n9").certificate_and_key)

    async def attack() -> None:
        for _ in range(20):
            with pytest.raises(OSError):
                await asyncio.open_connection("127.0.0.1", cluster.port, ssl=context)

    await cluster.expect_unaffected(attack)


@pytest.mark.parametrize("certificate", ["none", "another CA", "unknown member"])
async def test_non_member_with_tls_is_closed_before_parsing(
    cluster: AttackedCluster, certificate: str, tmp_path: Path
) -> None:
    tls_files = {
        "none": lambda: None,
        "another CA": lambda: Authority(tmp_path, "foreign").credentials("n1"),
        "unknown member": lambda: cluster.authority.credentials("n9"),
    }[certificate]()

    async def attack() -> None:
        for _ in range(20):
            try:
                connection = await cluster.connect(tls_files)
                connection.send_frame(b"\xdd\xff\xff\xff\xff" * 1000)
            except OSError:
                continue  # refused in the handshake
            assert await connection.is_closed()

    await cluster.expect_unaffected(attack)


async def test_removed_member_cannot_reconnect(cluster: AttackedCluster) -> None:
    tls_files = await add_observer(cluster)
    connection = await cluster.connect(tls_files)
    connection.send(0, PreVoteResponse(1))
    await change_members(cluster, ConfChange("remove", "o1"))
    assert await connection.is_closed()

    async def attack() -> None:
        for _ in range(20):
            with contextlib.suppress(OSError):
                reconnected = await cluster.connect(tls_files)
                reconnected.send(10**6, VoteResponse(10**6))
                assert await reconnected.is_closed()

    await cluster.expect_unaffected(attack)


async def test_observer_messages_do_not_affect_consensus(cluster: AttackedCluster) -> None:
    tls_files = await add_observer(cluster)
    status = await cluster.trio.status(cluster.target)
    assert status is not None
    term, last = status.term, status.last_index

    async def attack() -> None:
        connection = await cluster.connect(tls_files)
        for _ in range(50):
            for ahead in (0, 1, 1000):
                sent_term = term + ahead
                for body in (
                    VoteResponse(sent_term),
                    VoteRequest(sent_term, 2**40, sent_term),
                    VoteRequest(sent_term, 2**40, sent_term, True),
                    AppendResponse(last + 1000, True, False),
                    AppendEntries(sent_term, last, term, last + 1000, ()),
                    HigherTerm(),
                    TimeoutNow(sent_term),
                    PreVoteResponse(1),
                ):
                    connection.send(sent_term, body)
            await asyncio.sleep(0.005)
        connection.writer.close()

    await cluster.expect_unaffected(attack)
    after = await cluster.trio.status(cluster.target)
    assert after is not None
    assert (
        after.term < term + 1000
    )  # no member has accepted the term; on a busy machine there may have been a normal election


MALICIOUS_FRAMES = {
    "nested": b"\x91" * 1_000_000,
    "nested, as a frame": b"\x92\x01" + b"\x91" * 1_000_000,
    "four thousand million elements": b"\x92\x01\xdd\xff\xff\xff\xff",
    "four gigabytes of text": b"\x92\x01\x92\x0b\xdb\xff\xff\xff\xff",
    "a forward of two million commands": b"\x92\x01\x96\x0b\x01\x01\x01\xdd\x00\x1e\x84\x80" + b"\xc4\x00" * 2_000_000,
    "an append of two million items": b"\x92\x01\x96\x01\x01\x01\x01\x01\xdd\x00\x1e\x84\x80" + b"\x92\x00" * 1_000_000,
    "a pickle": PICKLED,
    "a map": b"\xdf\xff\xff\xff\xff" + b"\x01\x01" * 1_000_000,
}


@pytest.mark.parametrize("name", sorted(MALICIOUS_FRAMES))
async def test_malicious_frame_closes_the_connection_without_using_memory(cluster: AttackedCluster, name: str) -> None:
    tls_files = await add_observer(cluster)
    data = MALICIOUS_FRAMES[name][:MAX_FRAME_BYTES]

    async def attack() -> None:
        for _ in range(5):
            connection = await cluster.connect(tls_files)
            connection.send_frame(data)
            assert await connection.is_closed()

    await cluster.expect_unaffected(attack)


@pytest.mark.parametrize("length", [0xFFFFFFFF, MAX_FRAME_BYTES + 1])
async def test_invalid_length_closes_the_connection_without_using_memory(cluster: AttackedCluster, length: int) -> None:
    tls_files = await add_observer(cluster)

    async def attack() -> None:
        for _ in range(10):
            connection = await cluster.connect(tls_files)
            connection.writer.write(length.to_bytes(4) + bytes(100_000))
            assert await connection.is_closed()

    await cluster.expect_unaffected(attack)


async def test_members_connect_during_a_flood_of_connections(cluster: AttackedCluster) -> None:
    cluster.target = min(cluster.trio.names)  # the member with the greater name dials
    idle_sockets: deque[socket.socket] = deque()

    async def open_connections() -> None:
        while True:
            sock = socket.socket()
            sock.setblocking(False)
            with contextlib.suppress(BlockingIOError):
                sock.connect(("127.0.0.1", cluster.port))
            idle_sockets.append(sock)
            if len(idle_sockets) > 1000:
                idle_sockets.popleft().close()
                await asyncio.sleep(0.001)

    async def attack() -> None:
        other = max(cluster.trio.names)
        task = asyncio.create_task(open_connections())
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while len(idle_sockets) < 1000:  # noqa: ASYNC110 - with a timeout
                    await asyncio.sleep(0.01)
            cluster.trio.kill(other)
            cluster.trio.start(other)
            # If it had to wait for the idle connections, it would take 3 s for each group of them.
            async with asyncio.timeout(5):
                status = await cluster.trio.wait_until_rejoined(other)
            assert cluster.target in status.connected
        finally:
            task.cancel()
            for sock in idle_sockets:
                sock.close()

    await cluster.expect_unaffected(attack)


async def test_slow_handshakes_are_closed_and_block_no_member(cluster: AttackedCluster) -> None:
    hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"

    async def send_slowly() -> None:
        connection = await cluster.connect_without_tls()
        with contextlib.suppress(OSError):
            for byte in hello:
                connection.writer.write(bytes((byte,)))
                await asyncio.sleep(0.4)
        assert await connection.is_closed()

    async def attack() -> None:
        await asyncio.gather(*(send_slowly() for _ in range(60)))

    await cluster.expect_unaffected(attack)
