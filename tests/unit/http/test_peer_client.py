"""Requests between members: authentication, forwarded users, and broken connections."""

from __future__ import annotations

import asyncio
import base64
import ssl
from pathlib import Path

import aiohttp
import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Forbidden, HostError, NotFound, Unavailable
from girginosvm.core.ids import member_uri
from girginosvm.core.peers import ForwardedRequest
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.http.peer_client import ACTOR_HEADER, PeerClient
from tests.support.sample_server import SampleServer

ACTOR = Actor("session", "eve", "eve@example.org", Role.VIEWER, "192.0.2.9")
ENCODED_ACTOR = base64.b64encode(msgspec.json.encode(ACTOR)).decode()


def peer_client(server: SampleServer, identity: CertificateStore) -> PeerClient:
    async def address_of(node: str) -> str:
        return f"127.0.0.1:{server.port}"

    return PeerClient(address_of, identity.client_context, cluster="c1")


@pytest.fixture
def client(server: SampleServer) -> PeerClient:
    server.backend.members = {"n2"}
    return peer_client(server, server.issue_certificate("n2"))


async def test_image_download_resumes_at_offset(server: SampleServer, client: PeerClient, tmp_path: Path) -> None:
    data = bytes(range(256)) * 8192
    (server.directory / "i1.qcow2").write_bytes(data)
    into = tmp_path / "arriving"
    into.write_bytes(data[:1000])
    progress: list[int] = []
    await client.fetch_image("n1", "i1", into, 1000, progress.append)
    assert into.read_bytes() == data
    assert progress[-1] == len(data)
    with pytest.raises(NotFound, match="does not have image i2"):
        await client.fetch_image("n1", "i2", into, 0, progress.append)


async def test_forwarded_request_carries_the_user(server: SampleServer, client: PeerClient) -> None:
    call = ForwardedRequest(actor=ACTOR, path="/v1/vms/web/serial?follow=false")
    async with client.forward("n1", call) as chunks:
        assert b"".join([chunk async for chunk in chunks]) == b"boot done\n"
    assert server.backend.output_requests == [("eve@example.org", True)]


@pytest.mark.parametrize("member", ["n3", ""])
async def test_certificate_of_non_member_is_rejected(server: SampleServer, tmp_path: Path, member: str) -> None:
    """A removed node and a node of another cluster, both with certificates signed by this CA."""
    server.backend.members = {"n2"}
    client = peer_client(server, server.issue_certificate(member or "n2", "c1" if member else "c2"))
    with pytest.raises(Forbidden) as caught:
        await client.fetch_image("n1", "i1", tmp_path / "x", 0, lambda have: None)
    assert caught.value.code == "peer-unknown"
    with pytest.raises(Forbidden):
        async with client.forward("n1", ForwardedRequest(actor=ACTOR, path="/v1/vms/web/serial")):
            pass


async def test_stream_continues_while_membership_is_unknown(
    server: SampleServer, client: PeerClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    checks = 0

    async def fail(certificate: object) -> str:
        nonlocal checks
        checks += 1
        raise Unavailable("read-slow", "the read took too long")

    async with client.forward("n1", ForwardedRequest(actor=ACTOR, path="/v1/events/stream")) as chunks:
        await anext(chunks)
        monkeypatch.setattr(server.backend, "authenticate_peer", fail)
        for _ in range(3):  # the membership is checked before each heartbeat
            while b"alive" not in await anext(chunks):
                pass
    assert checks >= 2


async def test_stream_ends_when_node_is_removed(server: SampleServer, client: PeerClient) -> None:
    call = ForwardedRequest(actor=ACTOR, path="/v1/vms/silent/serial?follow=true")
    async with client.forward("n1", call) as chunks:
        first = await anext(chunks)
        server.backend.members.clear()
        async with asyncio.timeout(5):
            rest = [chunk async for chunk in chunks]
            await server.backend.output_closed.wait()
        assert b"".join((first, *rest)) == b"boot done\n"
    server.backend.members = {"n2"}
    async with client.forward("n1", ForwardedRequest(actor=ACTOR, path="/v1/events/stream")) as chunks:
        await anext(chunks)
        server.backend.members.clear()
        async with asyncio.timeout(5):
            rest = [chunk async for chunk in chunks]
        assert b"change" not in b"".join(rest)


@pytest.mark.parametrize("answer", [b"HTTP/1.", b"HTTP/1.1", b"HTTP/1.1 ", b"", b"SSH-2.0-x", b"HTTP/2 200 OK"])
async def test_non_http_response_is_reported(server: SampleServer, tmp_path: Path, answer: bytes) -> None:
    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer + b"\r\n\r\n")
        writer.close()

    identity = server.issue_certificate("n1")
    fake = await asyncio.start_server(respond, "127.0.0.1", 0, ssl=identity.server_context())
    port = fake.sockets[0].getsockname()[1]

    async def address_of(node: str) -> str:
        return f"127.0.0.1:{port}"

    client = PeerClient(address_of, server.issue_certificate("n2").client_context, cluster="c1")
    with pytest.raises(HostError, match="not HTTP") as caught:
        await client.fetch_image("n1", "i1", tmp_path / "x", 0, lambda have: None)
    assert caught.value.code == "node-strange"
    fake.close()


async def test_problem_in_several_chunks_is_read_completely(server: SampleServer, tmp_path: Path) -> None:
    body = (
        b'{"type":"/problems/image-missing","title":"Not found","status":404,"detail":"it is gone","family":"Missing"}'
    )

    async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        for chunk in (b"HTTP/1.1 404 Not Found\r\n\r\n", body[:20], body[20:60], body[60:]):
            writer.write(chunk)
            await writer.drain()
            await asyncio.sleep(0.01)
        writer.close()

    fake = await asyncio.start_server(respond, "127.0.0.1", 0, ssl=server.issue_certificate("n1").server_context())
    port = fake.sockets[0].getsockname()[1]

    async def address_of(node: str) -> str:
        return f"127.0.0.1:{port}"

    client = PeerClient(address_of, server.issue_certificate("n2").client_context, cluster="c1")
    with pytest.raises(NotFound, match="it is gone"):
        await client.fetch_image("n1", "i1", tmp_path / "x", 0, lambda have: None)
    fake.close()


async def test_actor_header_requires_node_certificate(server: SampleServer) -> None:
    for token in ("good", ""):
        headers = {ACTOR_HEADER: ENCODED_ACTOR} | ({"Authorization": f"Bearer {token}"} if token else {})
        async with server.client.get(server.url + "/v1/vms/web/serial", headers=headers) as response:
            assert (response.status, (await response.json())["code"]) == (403, "peer-unknown")
    async with server.client.get(server.url + "/v1/peer/images/i1") as response:
        assert response.status == 403


async def test_forwarded_change_is_rejected(server: SampleServer) -> None:
    """Nodes make changes through the log only."""
    server.backend.members = {"n2"}
    connector = aiohttp.TCPConnector(ssl=server.issue_certificate("n2").client_context())
    async with (
        aiohttp.ClientSession(connector=connector) as session,
        session.post(server.url + "/v1/toys", json={"name": "a"}, headers={ACTOR_HEADER: ENCODED_ACTOR}) as response,
    ):
        assert (response.status, (await response.json())["code"]) == (401, "sign-in-needed")


async def test_malformed_actor_header_is_rejected(server: SampleServer) -> None:
    server.backend.members = {"n2"}
    connector = aiohttp.TCPConnector(ssl=server.issue_certificate("n2").client_context())
    async with (
        aiohttp.ClientSession(connector=connector) as session,
        session.get(server.url + "/v1/vms/web/serial", headers={ACTOR_HEADER: "x"}) as response,
    ):
        assert (response.status, (await response.json())["code"]) == (403, "peer-unreadable")


async def test_request_to_wrong_member_is_not_sent(server: SampleServer, client: PeerClient, tmp_path: Path) -> None:
    with pytest.raises(HostError, match="belongs to n1, not to n4"):
        await client.fetch_image("n4", "i1", tmp_path / "x", 0, lambda have: None)


async def test_certificate_of_another_ca_is_rejected(server: SampleServer, tmp_path: Path) -> None:
    foreign = CertificateStore(tmp_path / "foreign", uri=member_uri("c1", "n2"))
    foreign.ensure_certificate(["n2"])
    server.backend.members = {"n2"}
    with pytest.raises(Unavailable):  # the client rejects the server's certificate
        await peer_client(server, foreign).fetch_image("n1", "i1", tmp_path / "x", 0, lambda have: None)
    context = foreign.client_context()
    context.verify_mode = ssl.CERT_NONE

    async def address_of(node: str) -> str:
        return f"127.0.0.1:{server.port}"

    with pytest.raises((Unavailable, HostError)):
        await PeerClient(address_of, lambda: context, cluster="c1").fetch_image(
            "n1", "i1", tmp_path / "x", 0, lambda have: None
        )


async def test_refused_connection_names_the_address(tmp_path: Path, server: SampleServer, closed_address: str) -> None:
    async def address_of(node: str) -> str:
        return closed_address

    client = PeerClient(address_of, server.issue_certificate("n2").client_context, cluster="c1")
    with pytest.raises(Unavailable, match=f"cannot connect to {closed_address}"):
        await client.fetch_image("n1", "i1", tmp_path / "x", 0, lambda have: None)


async def test_probe_identifies_member_by_certificate(server: SampleServer, client: PeerClient, tmp_path: Path) -> None:
    assert await client.probe("n1") == "member"
    assert await client.probe("n4") == "other"  # the same address, but another member
    foreign = CertificateStore(tmp_path / "foreign", uri=member_uri("c1", "n2"))
    foreign.ensure_certificate(["n2"])
    assert await peer_client(server, foreign).probe("n1") == "other"  # a new cluster with its own CA


async def test_probe_distinguishes_silent_from_unreachable(server: SampleServer, closed_address: str) -> None:
    async def ignore_client(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    silent_server = await asyncio.start_server(ignore_client, "127.0.0.1", 0)
    port = silent_server.sockets[0].getsockname()[1]

    async def address_of(node: str) -> str:
        if node == "unheard":
            raise Unavailable("node-unreachable", "it has not said where")
        return closed_address if node == "gone" else f"127.0.0.1:{port}"

    client = PeerClient(address_of, server.issue_certificate("n2").client_context, cluster="c1")
    assert await client.probe("n1") == "silent"
    assert await client.probe("gone") == "unreachable"
    assert await client.probe("unheard") == "unreachable"
    silent_server.close()
