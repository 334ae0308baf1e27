"""What the portal passes between a client and the agent's socket. The agent here answers with what it gets."""

import ssl
from datetime import UTC, datetime

import aiohttp
import pytest
from aiohttp import web

from girginosvm.core.logger import Logger
from girginosvm.core.portal_files import PortalConfig
from girginosvm.core.system.package_data import ASSETS
from girginosvm.http.listener import HttpListener
from girginosvm.http.portal import tls
from girginosvm.http.portal.proxy import CUSTOMER_HEADER, MAX_BODY_BYTES
from girginosvm.http.portal.server import PortalServer
from tests.support.ports import free_port

COOKIE = "__Host-girginosvm-portal=ses-1"


async def echo(request: web.Request) -> web.StreamResponse:
    if request.path == "/v1/console":
        socket = web.WebSocketResponse()
        await socket.prepare(request)
        await socket.send_bytes(await socket.receive_bytes())
        await socket.close(code=4001)
        return socket
    if request.path == "/v1/crash":
        request.transport.abort()
    headers = {CUSTOMER_HEADER: "acme", "Set-Cookie": f"{COOKIE}; Path=/"}
    return web.json_response({"path": request.raw_path, **request.headers}, headers=headers)


@pytest.fixture
def socket_path(tmp_path):
    """A path that is too long for the address of a socket."""
    directory = tmp_path / ("d" * 110)
    directory.mkdir()
    return directory / "tenant.sock"


@pytest.fixture
async def agent(socket_path):
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", echo)
    listener = HttpListener(app)
    await listener.listen_unix(socket_path)
    yield listener
    await listener.close()


@pytest.fixture
async def client(socket_path, tmp_path):
    certificate, port = tls.ensure_self_signed(tmp_path / "portal.pem", "127.0.0.1", datetime.now(UTC)), free_port()
    server = PortalServer(socket_path, ASSETS, Logger())
    await server.configure(PortalConfig(bind="127.0.0.1", port=port, chain=certificate.chain, key=certificate.key))
    connector = aiohttp.TCPConnector(ssl=ssl.create_default_context(cadata=certificate.chain))
    async with aiohttp.ClientSession(
        f"https://127.0.0.1:{port}", connector=connector, cookie_jar=aiohttp.DummyCookieJar()
    ) as session:
        yield session
    await server.close()


async def test_agent_gets_the_real_address_and_only_the_cookie_of_this_client(client, agent):
    headers = {"Cookie": f"panel=secret; {COOKIE}", "X-Forwarded-For": "192.0.2.1", CUSTOMER_HEADER: "shop"}
    answer = await client.get("/v1/vms?search=a%26b", headers=headers)
    got = await answer.json()
    assert (got["path"], got["Cookie"], got["X-Forwarded-For"]) == ("/v1/vms?search=a%26b", COOKIE, "127.0.0.1")
    assert CUSTOMER_HEADER not in {*got, *answer.headers}
    assert answer.headers["Set-Cookie"].startswith(COOKIE)
    assert "Cookie" not in await (await client.get("/v1/vms")).json()


async def test_console_passes_data_and_the_reason_of_its_end(client, agent):
    async with client.ws_connect("/v1/console") as console:
        await console.send_bytes(bytes(range(256)))
        assert await console.receive_bytes() == bytes(range(256))
        assert (await console.receive()).data == 4001


async def test_large_body_is_refused(client, agent):
    assert (await client.post("/v1/vms", json={"notes": "x" * MAX_BODY_BYTES})).status == 413


async def test_change_without_an_answer_may_have_been_made(client, agent):
    assert (await (await client.post("/v1/crash", json={})).json())["code"] == "portal-interrupted"


async def test_pages_are_served_while_the_agent_is_away(client):
    assert (await (await client.post("/v1/vms", json={})).json())["code"] == "portal-unavailable"
    assert (await client.get("/")).status == 200
