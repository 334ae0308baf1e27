"""Serves the routes of tenants in this process: real HTTP, the real executor and database, and a fake host.

async with serve_tenants(engine, tmp_path) as portal:
    answer = await portal.tenant(customer, role="member").send("GET", "/v1/vms")
"""

from __future__ import annotations

import itertools
import json
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest.mock import MagicMock

import aiohttp

from girginosvm.core.action import AgentRequest
from girginosvm.core.clock import LogClock, SystemRandomSource
from girginosvm.core.registry import Registry
from girginosvm.daemon.agent.applied_index import AppliedIndex
from girginosvm.daemon.agent.wiring import build_tenant_backend, register_preflight_checks
from girginosvm.daemon.api.backend import ApiBackend, Services
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.secrets import Keyring
from girginosvm.daemon.tenants.call import AgentAccess
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.tenant.records import get_user
from girginosvm.features.tenants.tenant.session_commands import OpenTenantSession, RecordTenantToken
from girginosvm.features.tenants.tenant.user_commands import RecordSignInLink, RecordTenant
from girginosvm.http.backend import Caller
from girginosvm.http.listener import HttpListener
from girginosvm.http.tenants.app import create_tenant_app
from girginosvm.http.tenants.credentials import ADDRESS_HEADER, COOKIE, CSRF_HEADER
from tests.support.feature_engine import ADMIN, Engine
from tests.support.feature_reconciler import ReconcilerHarness

ORIGIN = "https://portal.example"


class Answer(NamedTuple):
    """A response. ``json`` is None unless the body is JSON."""

    status: int
    json: Any
    headers: Any
    text: str

    @property
    def code(self) -> str:
        """The code of a problem, or an empty string for a status of 2xx. Raises for any other answer."""
        if 200 <= self.status < 300:
            return ""
        assert self.status >= 400, f"neither a success nor a problem: {self.status} {self.text}"
        assert self.json["code"], self.text
        return str(self.json["code"])


class TenantClient:
    """A browser that keeps its cookie, or a program with an API token."""

    def __init__(self, portal: Portal, *, user: str = "", session: str = "", token: str = "", address: str = ""):
        self._portal, self.user, self.session, self.token = portal, user, session, token
        self.address = address or "198.51.100.7"

    def _headers(self, headers: dict[str, str] | None) -> dict[str, str]:
        """A header whose value is empty is left out."""
        own = {
            ADDRESS_HEADER: self.address,
            CSRF_HEADER: "portal",
            "Cookie": self.session and f"{COOKIE}={self.session}",
        }
        own["Authorization"] = self.token and f"Bearer {self.token}"
        return {name: value for name, value in (own | (headers or {})).items() if value}

    async def send(self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Answer:
        """Send a request with a JSON body."""
        self._portal.clock.passed_ms += self._portal.ms_per_request
        url = f"http://portal.example{path}"
        async with self._portal.http.request(method, url, json=body, headers=self._headers(headers)) as response:
            text = await response.text()
        if COOKIE in response.cookies:
            self.session = response.cookies[COOKIE].value
        is_json = "json" in response.content_type and text
        return Answer(response.status, json.loads(text) if is_json else None, response.headers, text)

    async def connect(self, path: str, headers: dict[str, str] | None = None) -> aiohttp.ClientWebSocketResponse:
        """Open a WebSocket. Raises aiohttp.WSServerHandshakeError."""
        return await self._portal.http.ws_connect(f"http://portal.example{path}", headers=self._headers(headers))


class _RequestClock:
    """The log's time, and a monotonic time that passes with each request, so that tests stay below the rate limit."""

    def __init__(self, engine: Engine) -> None:
        self._engine, self.passed_ms = engine, 10**9

    def wall_ms(self) -> int:
        return self._engine.now_ms

    def monotonic_ms(self) -> int:
        return self.passed_ms + self._engine.ahead_ms


class Portal:
    """The agent's side of the portal. ``has_leader = False`` cuts it off; ``ms_per_request = 0`` makes a burst."""

    def __init__(self, engine: Engine, root: Path, registry: Registry, http: aiohttp.ClientSession) -> None:
        self.engine, self.http, self.harness = engine, http, ReconcilerHarness(engine, root)
        self.has_leader, self.ms_per_request = True, 200
        self._numbers = itertools.count(1)
        context, random_source = self.harness.context, SystemRandomSource()
        self.clock = context.clock = _RequestClock(engine)
        context.log_clock = LogClock(self.clock)
        keyring = Keyring(bytes(32), random_source=random_source)
        context.decrypt = lambda text: keyring.decrypt(text) if text.startswith("sealed:") else text
        self.executor = Executor(
            registry,
            SimpleNamespace(read_inline=self._read, read=self._read),
            self._append,
            keyring=keyring,
            hash_password=str,
            clock=self.clock,
            random_source=random_source,
        )
        context.is_isolated = self._is_cut_off
        register_preflight_checks(self.executor, context)
        contact = SimpleNamespace(
            is_isolated=self._is_cut_off, is_cut_off=self._is_cut_off, is_outdated=self._is_cut_off
        )
        services = Services(*[MagicMock()] * len(Services._fields))
        self.api = ApiBackend(self.executor, context, AppliedIndex(), contact, services, MagicMock(), cluster="")
        access = AgentAccess(self.executor, self.api, context, self._read)
        self.backend = build_tenant_backend(registry, access, contact, random_source)

    async def _read(self, fetch: Any, **_: Any) -> Any:
        return fetch(self.engine.reader)

    async def _append(self, data: bytes) -> bytes:
        result = self.engine.append(data)
        self.harness.context.log_clock.record_timestamp(self.engine.reader.log_time_ms)
        return result

    async def _is_cut_off(self) -> bool:
        return not self.has_leader

    def visitor(self, address: str = "") -> TenantClient:
        """Return a browser that is not signed in."""
        return TenantClient(self, address=address)

    def tenant(self, customer: str, role: str = "owner", *, email: str = "", token: bool = False) -> TenantClient:
        """Add a user to the customer with this ID, and return its browser, or else a program with its API token."""
        number = next(self._numbers)
        email, secret, link = email or f"user{number}@example.org", f"secret-{number}", digest(f"link-{number}")
        self.engine.run(RecordTenant(customer=customer, email=email, role=role))
        user = get_user(self.engine.reader, customer, email).id
        if token:
            self.engine.run(
                RecordTenantToken(customer=customer, user=user, name="script", role=role, secret_hash=digest(secret))
            )
            return TenantClient(self, user=user, token=secret)
        self.engine.run(RecordSignInLink(customer=customer, secret_hash=link, user=user))
        self.engine.run(OpenTenantSession(user=user, secret_hash=digest(secret), link_hash=link))
        return TenantClient(self, user=user, session=secret)

    async def as_operator(self, request: AgentRequest, *, key: str = "") -> Any:
        """Return the answer that root gets for an agent request."""
        return (await self.api.handle(request, Caller(actor=ADMIN), idempotency_key=key, reason="")).value


@asynccontextmanager
async def serve_tenants(engine: Engine, root: Path, registry: Registry = REGISTRY) -> AsyncIterator[Portal]:
    """Serve the tenant routes on a Unix socket during the block. The fake host keeps its files in ``root``."""
    with tempfile.TemporaryDirectory() as directory:  # the path of a socket has to be short
        path = Path(directory, "tenant.sock")
        connector = aiohttp.UnixConnector(str(path))
        async with aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar()) as http:
            portal = Portal(engine, root, registry, http)
            listener = HttpListener(create_tenant_app(registry, portal.backend, portal.harness.context.log))
            await listener.listen_unix(path)
            try:
                yield portal
            finally:
                await http.close()
                await listener.close()
