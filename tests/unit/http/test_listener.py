"""TLS, and the limits for headers, time and connections."""

import asyncio
import contextlib
import gc
import os
import select
import socket
import ssl
from asyncio import sslproto
from collections.abc import Callable
from pathlib import Path

import pytest
from aiohttp import web

from girginosvm.core.system.socket_paths import short_address
from girginosvm.http.listener import HttpListener
from tests.support.sample_server import SampleServer


async def test_tls_requires_version_1_3_and_cluster_ca(server: SampleServer):
    tls_1_2 = ssl.create_default_context(cafile=str(server.certificates.ca_file))
    tls_1_2.maximum_version = ssl.TLSVersion.TLSv1_2
    with pytest.raises((ssl.SSLError, ConnectionError)):
        await asyncio.open_connection("localhost", server.port, ssl=tls_1_2)
    with pytest.raises(ssl.SSLError):
        await asyncio.open_connection("localhost", server.port, ssl=ssl.create_default_context())


async def test_oversized_headers_are_rejected(server: SampleServer):
    long = b"GET /v1/toys HTTP/1.1\r\nHost: a\r\nX: " + b"a" * 100_000 + b"\r\n\r\n"
    many = b"GET /v1/toys HTTP/1.1\r\nHost: a\r\n" + b"X: 1\r\n" * 100_000 + b"\r\n"
    for data in (long, many):
        response = await server.send_raw(data)
        assert response == b"" or response.startswith((b"HTTP/1.1 400", b"HTTP/1.0 400"))
    assert (await server.request("GET", "/v1/toys"))[0] == 200


async def test_incomplete_header_times_out(tmp_path):
    slow = SampleServer(tmp_path)
    await slow.start(header_timeout_s=0.3)
    try:
        assert await slow.send_raw(b"GET /v1/toys HTTP/1.1\r\nHost: a\r\nX-Slow: ", wait_s=5) == b""
        assert slow.listener.connection_count == 0
    finally:
        await slow.stop()


async def test_malformed_requests_are_not_logged(server: SampleServer, caplog, capfd):
    for wrong in (b"no http\r\n\r\n", b"GET / HTTP/1.1\r\nHost : a\r\n\r\n", b"\x16\x03\x01" + bytes(40) + b"\r\n\r\n"):
        response = await server.send_raw(wrong)
        assert response.startswith(b"HTTP/1.0 400")
        assert b"Server: girginosvm\r\n" in response
    _, writer = await asyncio.open_connection("127.0.0.1", server.port)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    await until(lambda: server.listener.connection_count == 0)
    writer.close()
    assert (server.log_output.getvalue(), caplog.text, capfd.readouterr().err) == ("", "", "")


async def until(condition: Callable[[], bool]) -> None:
    """Wait up to 5 s until the condition is true."""
    for _ in range(500):
        if condition():
            return
        await asyncio.sleep(0.01)
    raise AssertionError("did not happen within 5 s")


async def test_connection_above_limit_is_closed(tmp_path):
    small = SampleServer(tmp_path)
    await small.start(max_connections=1)
    try:
        reader, writer = await asyncio.open_connection("localhost", small.port, ssl=small.tls_context)
        writer.write(b"GET /v1/toys HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer good\r\n\r\n")
        assert (await reader.readline()).startswith(b"HTTP/1.1 200")
        with pytest.raises(ConnectionError):
            await asyncio.open_connection("localhost", small.port, ssl=small.tls_context)
        writer.close()
        await until(lambda: small.listener.connection_count == 0)
        assert (await small.request("GET", "/v1/toys"))[0] == 200
    finally:
        await small.stop()


async def test_idle_connections_do_not_block_new_clients(tmp_path):
    """Connections that send nothing are closed first if the limit is reached."""
    small = SampleServer(tmp_path)
    await small.start(max_connections=3, max_per_address=2)
    idle_writers = []

    async def connect_idle(host: str) -> asyncio.StreamReader:
        before = small.listener.connection_count
        reader, writer = await asyncio.open_connection("127.0.0.1", small.port, local_addr=(host, 0))
        idle_writers.append(writer)
        await until(lambda: small.listener.connection_count > before or before == 3 or host == "127.0.0.1")
        return reader

    async def send_request(host: str) -> bytes:
        reader, writer = await asyncio.open_connection(
            "localhost", small.port, ssl=small.tls_context, local_addr=(host, 0), family=socket.AF_INET
        )
        writer.write(b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
        response = await reader.read()
        writer.close()
        return response[:8]

    try:
        other = await connect_idle("127.0.0.2")
        first, second = await connect_idle("127.0.0.1"), await connect_idle("127.0.0.1")
        await until(lambda: small.listener.connection_count == 3)
        assert await send_request("127.0.0.1") == b"HTTP/1.1"
        assert await first.read() == b""  # only the oldest connection of this address was closed
        assert (other.at_eof(), second.at_eof()) == (False, False)
        await connect_idle("127.0.0.1")
        assert await send_request("127.0.0.3") == b"HTTP/1.1"
        assert await other.read() == b""  # the oldest of all
        async with small.unix_client.get("http://local/v1/toys") as response:
            assert response.status == 200
        for writer in idle_writers:
            writer.close()
        await until(lambda: small.listener.connection_count == 0)
        assert not small.listener._pending
    finally:
        await small.stop()


async def test_unauthenticated_connections_are_closed_first(tmp_path):
    small = SampleServer(tmp_path)
    await small.start(max_connections=10, max_per_address=9)

    async def send_request(host: str, token: str = "") -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Open a connection that stays open after a complete request."""
        reader, writer = await asyncio.open_connection(
            "localhost", small.port, ssl=small.tls_context, local_addr=(host, 0), family=socket.AF_INET
        )
        bearer = f"Authorization: Bearer {token}\r\n" if token else ""
        writer.write(f"HEAD /v1/toys HTTP/1.1\r\nHost: a\r\n{bearer}\r\n".encode())
        response = await reader.readuntil(b"\r\n\r\n")
        assert response.startswith(b"HTTP/1.1 200" if token else b"HTTP/1.1 401")
        return reader, writer

    try:
        authenticated = await send_request("127.0.0.2", "good")
        visitor = await send_request("127.0.0.3")
        crowd = [await send_request("127.0.0.1") for _ in range(8)]
        assert small.listener.connection_count == 10
        newest = await send_request("127.0.0.4")
        assert await crowd[0][0].read() == b""  # the oldest one of the address with the most connections
        assert [connection[0].at_eof() for connection in (authenticated, visitor, *crowd[1:], newest)] == [False] * 10
        others = [await send_request(f"127.0.0.{number}") for number in range(5, 8)]
        assert await crowd[2][0].read() == b""
        assert await visitor[0].read() == b""  # no address has many: the oldest unauthenticated one
        for _, writer in (authenticated, visitor, *crowd, newest, *others):
            writer.close()
        await until(lambda: small.listener.connection_count == 0)
        assert not small.listener._pending
    finally:
        await small.stop()


async def test_user_cannot_occupy_all_connections(tmp_path):
    small = SampleServer(tmp_path)
    await small.start(max_connections=3, max_per_user=2)
    writers = []

    async def send_requests(token: str) -> asyncio.StreamReader:
        reader, writer = await asyncio.open_connection("localhost", small.port, ssl=small.tls_context)
        writers.append(writer)
        for _ in range(2):
            writer.write(f"HEAD /v1/toys HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer {token}\r\n\r\n".encode())
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
        return reader

    try:
        first, second, third = [await send_requests("look") for _ in range(3)]
        await send_requests("good")
        assert await third.read() == b""
        assert [first.at_eof(), second.at_eof()] == [False, False]
        for writer in writers:
            writer.close()
        await until(lambda: small.listener.connection_count == 0)
        assert not small.listener._authenticated
    finally:
        await small.stop()


async def test_idle_connection_uses_little_memory(tmp_path):
    """asyncio's default buffers use 300 MB for a thousand connections."""
    large = SampleServer(tmp_path)
    await large.start(max_connections=400, max_per_address=400)
    page, statm = os.sysconf("SC_PAGESIZE"), Path("/proc/self/statm")
    before = int(statm.read_text().split()[1])
    connections = [await asyncio.open_connection("127.0.0.1", large.port) for _ in range(300)]
    await until(lambda: large.listener.connection_count == 300)
    assert (int(statm.read_text().split()[1]) - before) * page < 300 * 200 * 1024
    for _, writer in connections:
        writer.close()
    await large.stop()


def test_asyncio_uses_the_tls_buffer_setting():
    """The setting is private: Python may drop it, and memory use would grow without an error."""
    assert "max_size" in sslproto.SSLProtocol.__init__.__code__.co_names


@pytest.mark.parametrize("family", [socket.AF_UNIX, socket.AF_INET])
@pytest.mark.parametrize("turns", range(7))
def test_client_that_connects_just_before_the_end_is_not_left_waiting(family: int, turns: int, tmp_path: Path):
    """After a join the agent restarts inside its process, so the kernel closes nothing for it.

    ``turns`` of the event loop lie between the client's request and the end of the listener.
    """

    async def connect_and_close() -> None:
        listener = HttpListener(web.Application())
        port = await listener.listen_unencrypted("127.0.0.1", 0)
        await listener.listen_unix(tmp_path / "socket")
        await asyncio.sleep(0)
        client.connect(str(tmp_path / "socket") if family == socket.AF_UNIX else ("127.0.0.1", port))
        client.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
        for _ in range(turns):
            await asyncio.sleep(0)
        await listener.close()

    with socket.socket(family) as client, contextlib.ExitStack() as stack:
        gc.disable()  # the agent collects garbage rarely
        stack.callback(gc.enable)
        asyncio.run(connect_and_close())
        assert select.select([client], [], [], 2)[0], "neither an answer nor the end of the connection"


async def test_socket_may_lie_deeper_than_a_socket_address_is_long(tmp_path: Path):
    listener, path = HttpListener(web.Application()), tmp_path / ("d" * 120) / "socket"
    await listener.listen_unix(path)
    with short_address(path) as address:
        reader, writer = await asyncio.open_unix_connection(address)
    writer.write(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    assert await reader.readline() == b"HTTP/1.1 404 Not Found\r\n"
    writer.close()
    await listener.close()
