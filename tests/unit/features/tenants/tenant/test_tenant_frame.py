"""What holds for every route of tenants: credentials, roles, suspension, limits, errors and WebSockets."""

import asyncio
import re
from typing import Annotated

import aiohttp
import msgspec
import pytest

from girginosvm.core import access
from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.core.fields import field
from girginosvm.core.registry import Feature, Registry
from girginosvm.core.tenant_actions import TenantAgentRequest, TenantApi, TenantStreamingRequest, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.customer.service import set_suspension
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.tenant.user_commands import RecordTenantChange, RemoveTenant
from girginosvm.http.tenants import streams
from tests.support.feature_engine import Engine
from tests.support.tenant_api import ORIGIN, TenantClient, serve_tenants

SIGNED_IN_ROUTES = [kind for kind in REGISTRY.tenant_actions if kind.least_role is not None]


def route_of(kind):
    return kind.action.method, re.sub(r"\{\w+\}", "x", kind.action.path)


def test_tenant_has_no_permission_of_the_operators():
    actor = Tenant(customer="c", user="u", name="ada", role=TenantRole.OWNER).actor
    for permission in {kind.action.permission for kind in REGISTRY.actions}:
        with pytest.raises(Forbidden):
            access.authorize(actor, permission)


async def test_every_route_checks_credential_and_role(portal):
    reader, member = portal.tenant(portal.acme, "reader"), portal.tenant(portal.acme, "member")
    strangers = (portal.visitor(), TenantClient(portal, token=member.session), TenantClient(portal, session="x"))
    for kind in SIGNED_IN_ROUTES:
        assert [(await client.send(*route_of(kind))).status for client in strangers] == [401] * 3, kind
        below = {TenantRole.MEMBER: reader, TenantRole.OWNER: member}.get(kind.least_role)
        assert below is None or (await below.send(*route_of(kind))).code == "tenant-role-low", kind


async def test_every_route_has_an_answer_and_none_of_the_operators_is_served(portal):
    assert {kind for kind in REGISTRY.tenant_actions if issubclass(kind, TenantAgentRequest)} == set(
        portal.backend._handlers
    )
    owner = portal.tenant(portal.acme)
    for path in ("/v1/nodes", "/v1/health", "/v1/customers", "/v1/schema", "/"):
        assert (await owner.send("GET", path)).status == 404
    document = (await portal.visitor().send("GET", "/v1/openapi.json")).json
    assert set(document["paths"]) == {kind.action.path for kind in REGISTRY.tenant_actions}
    headers = (await owner.send("GET", "/v1/users")).headers
    assert not {"X-Applied-Index", "X-Leader-Age-Ms"} & set(headers)
    assert headers["Girginosvm-Customer"] == portal.acme


async def test_page_of_another_origin_changes_nothing_with_the_cookie(portal):
    owner = portal.tenant(portal.acme)
    for headers in ({"X-Requested-With": ""}, {"Origin": f"{ORIGIN}:1997"}, {"Sec-Fetch-Site": "same-site"}):
        assert (await owner.send("POST", "/v1/tokens", {"name": "ci"}, headers)).code == "cross-origin"
    assert (await owner.send("POST", "/v1/tokens", {"name": "ci"}, {"Origin": ORIGIN})).status == 201


async def test_tenant_of_a_suspended_customer_only_reads(portal, monkeypatch):
    owner = portal.tenant(portal.acme)
    with monkeypatch.context() as patch:
        patch.setattr(RemoveTenant, "apply", lambda _, tx: set_suspension(tx, portal.acme, at_ms=1, reason=""))
        portal.engine.run(RemoveTenant(customer=portal.acme, user="x"))
    for kind in SIGNED_IN_ROUTES:
        if kind.acts() and not kind.is_about_sign_in:
            assert (await owner.send(*route_of(kind))).status == 403, kind
    assert (await owner.send("GET", "/v1/users")).status == 200
    assert (await owner.send("POST", "/v1/auth/logout")).status == 204


async def test_eleventh_change_of_a_customer_in_one_second_is_refused(portal):
    first, second, stranger = portal.tenant(portal.acme), portal.tenant(portal.acme), portal.tenant(portal.other)
    portal.ms_per_request = 0
    answers = [
        await client.send("POST", "/v1/tokens", {"name": f"t{n}"}) for n in range(6) for client in (first, second)
    ]
    assert [answer.status for answer in answers] == [201] * 10 + [429] * 2
    assert (await stranger.send("POST", "/v1/tokens", {"name": "ci"})).status == 201
    portal.clock.passed_ms += 1000
    assert (await first.send("POST", "/v1/tokens", {"name": "ci"})).status == 201


async def test_command_is_refused_if_its_tenant_lost_the_role_just_before_it_is_applied(portal):
    owner, _ = portal.tenant(portal.acme), portal.tenant(portal.acme)
    append = portal.engine.append

    def demote_first(data):
        portal.engine.run(RecordTenantChange(customer=portal.acme, user=owner.user, role="reader"))
        return append(data)

    portal.engine.append = demote_first
    assert (await owner.send("POST", "/v1/users", {"email": "eve@example.org", "role": "owner"})).status == 401
    assert portal.engine.rows("SELECT 1 FROM tenant_user WHERE email = 'eve@example.org'") == []


async def test_repeated_deletion_gets_the_first_answer(portal):
    owner, member = portal.tenant(portal.acme), portal.tenant(portal.acme, "member")
    answers = [await owner.send("DELETE", f"/v1/users/{member.user}", None, {"Idempotency-Key": key}) for key in "aab"]
    assert [(each.status, "Idempotency-Replayed" in each.headers) for each in answers] == [
        (204, False),
        (204, True),
        (404, False),
    ]


@tenant_action("GET /v1/echo/{user}", role=TenantRole.MEMBER, summary="Echo", status=101)
class Echo(TenantStreamingRequest, frozen=True, kw_only=True):
    user: Annotated[str, field("An object of the customer.", resource="user")]


@tenant_action("GET /v1/lines", role=TenantRole.READER, summary="Lines")
class Lines(TenantStreamingRequest, frozen=True, kw_only=True):
    pass


@tenant_action("POST /v1/failure", role=TenantRole.READER, summary="Fail")
class Fail(TenantAgentRequest, frozen=True, kw_only=True):
    is_bug: bool = False


class EchoChannel(asyncio.Queue):
    receive, send = asyncio.Queue.get, asyncio.Queue.put

    async def close(self):
        pass


async def open_echo(call, request):
    return EchoChannel()


async def open_lines(call, request):
    async def lines():
        yield b"one\n"
        yield b"two\n"

    return lines()


async def fail(call, request):
    if request.is_bug:
        raise ValueError("secret-node")
    raise Conflict("pool-full", "pool secret-pool is full", hint="girginosvm pool list")


@pytest.fixture
async def sample(tmp_path, monkeypatch):
    """The routes of accounts and the three above, with the default filter for errors."""
    monkeypatch.setattr(streams, "_RECHECK_INTERVAL_S", 0.01)
    feature = Feature(
        name="sample",
        tenant_api=TenantApi(actions=(Echo, Lines, Fail)),
        handlers=lambda: {Echo: open_echo, Lines: open_lines, Fail: fail},
    )
    registry, engine = Registry((*REGISTRY.features, feature), is_tested=True), Engine()
    registry.filter_tenant_error = None
    async with serve_tenants(engine, tmp_path, registry) as portal:
        portal.acme = engine.run(CreateCustomer(name="acme", email="ops@acme.example"))["id"]
        yield portal
    engine.close()


async def test_unknown_error_keeps_only_its_status(sample):
    owner = sample.tenant(sample.acme)
    for is_bug, status in ((False, 409), (True, 500)):
        answer = await owner.send("POST", "/v1/failure", {"is_bug": is_bug})
        assert (answer.status, answer.code) == (status, "request-failed")
        assert not re.search("secret|pool|node|girginosvm", answer.text)


async def test_stream_sends_its_chunks(sample):
    assert (await sample.tenant(sample.acme, token=True).send("GET", "/v1/lines")).text == "one\ntwo\n"


@pytest.mark.parametrize(("removed", "code"), [("tenant", "token-invalid"), ("object", "user-missing")])
async def test_websocket_ends_with_its_user_or_its_object(sample, removed, code):
    clients = {name: sample.tenant(sample.acme) for name in ("tenant", "object")}
    socket = await clients["tenant"].connect(f"/v1/echo/{clients['object'].user}")
    await socket.send_bytes(b"ping")
    assert await socket.receive_bytes(timeout=10) == b"ping"
    sample.engine.run(RemoveTenant(customer=sample.acme, user=clients[removed].user))
    assert msgspec.json.decode(await socket.receive_str(timeout=10))["code"] == code
    assert (await socket.receive(timeout=10)).type is aiohttp.WSMsgType.CLOSE


async def test_websockets_need_the_own_origin_and_are_ten_for_a_customer(sample):
    owner = sample.tenant(sample.acme)
    path = f"/v1/echo/{owner.user}"
    with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
        await owner.connect(path, {"Origin": "https://elsewhere.example"})
    sockets = [await owner.connect(path, {"Origin": ORIGIN}) for _ in range(10)]
    with pytest.raises(aiohttp.WSServerHandshakeError, match="429"):
        await owner.connect(path)
    for socket in sockets:
        await socket.close()
