"""Only nodes are asked for a client certificate, including those of release 0.1.0 if allowed."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from pathlib import Path

import pytest

from girginosvm.core.ids import member_uri
from girginosvm.http.certificates.client_hello import is_node_hello
from girginosvm.http.certificates.tls import CertificateStore
from tests.support.sample_server import SampleServer

REQUEST = b"GET /v1/peer/images/i1 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"


async def request_status(port: int, context: ssl.SSLContext, name: str = "") -> bytes:
    """Return the status of a request that only members may send: 404 for a member, 403 for others."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port, ssl=context, server_hostname=name or None)
    writer.write(REQUEST)
    try:
        async with asyncio.timeout(5):
            return (await reader.readline())[9:12]
    finally:
        writer.close()


@pytest.mark.parametrize("protocols", [["h2", "http/1.1"], ["http/1.1"], []], ids=["browser", "curl", "script"])
@pytest.mark.parametrize("name", ["localhost", ""])
async def test_browser_is_not_asked_for_a_certificate(
    server: SampleServer, tmp_path: Path, protocols: list[str], name: str
) -> None:
    """Otherwise users with a personal certificate in their browser would be rejected before they see a page."""
    personal = CertificateStore(tmp_path / "personal", uri=member_uri("c9", "n9"))
    personal.ensure_certificate(["somebody"])
    context = ssl.create_default_context(cafile=str(server.certificates.ca_file))
    context.load_cert_chain(tmp_path / "personal" / "server.pem")
    if protocols:
        context.set_alpn_protocols(protocols)
    assert await request_status(server.port, context, name) == b"403"


async def test_node_is_asked_for_its_certificate(server: SampleServer) -> None:
    server.backend.members = {"n2"}
    assert await request_status(server.port, server.issue_certificate("n2").client_context()) == b"404"


async def test_node_of_release_0_1_0_is_recognized_if_allowed(server: SampleServer) -> None:
    """Release 0.1.0 offers no ALPN protocol."""
    server.backend.members = {"n2"}
    certificates = server.issue_certificate("n2")
    context = ssl.create_default_context(cafile=str(server.certificates.ca_file))
    context.load_cert_chain(certificates.ca_file.parent / "server.pem")
    assert await request_status(server.port, context) == b"403"
    server.accept_release_0_1 = True
    assert await request_status(server.port, context) == b"404"
    context.set_alpn_protocols(["http/1.1"])
    assert await request_status(server.port, context) == b"403"


async def test_client_works_with_server_of_release_0_1_0(server: SampleServer) -> None:
    """Release 0.1.0 asks every client for a certificate, and supports HTTP/1.1 only."""

    async def report_handshake(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tls = writer.get_extra_info("ssl_object")
        writer.write(f"{tls.selected_alpn_protocol()} {bool(tls.getpeercert())}".encode())
        writer.close()

    fake = await asyncio.start_server(report_handshake, "127.0.0.1", 0, ssl=server.certificates.server_context())
    port = fake.sockets[0].getsockname()[1]
    reader, writer = await asyncio.open_connection(
        "127.0.0.1", port, ssl=server.issue_certificate("n2").client_context()
    )
    assert await reader.read() == b"http/1.1 True"
    writer.close()
    fake.close()


async def test_client_hello_in_several_packets_is_read_completely(server: SampleServer) -> None:
    server.backend.members = {"n2"}

    async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, size: int) -> None:
        with contextlib.suppress(ConnectionError):
            while chunk := await reader.read(size):
                writer.write(chunk)
                await writer.drain()
                await asyncio.sleep(0.002)
        writer.close()

    async def relay_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", server.port)
        await asyncio.gather(forward(reader, server_writer, 40), forward(server_reader, writer, 65536))

    relay = await asyncio.start_server(relay_connection, "127.0.0.1", 0)
    port = relay.sockets[0].getsockname()[1]
    assert await request_status(port, server.issue_certificate("n2").client_context()) == b"404"
    relay.close()


def test_non_tls_data_is_not_a_node_hello() -> None:
    for hello in (b"", b"GET / HTTP/1.1\r\n\r\n", bytes(2000)):
        assert not is_node_hello(hello, accept_release_0_1=False)
