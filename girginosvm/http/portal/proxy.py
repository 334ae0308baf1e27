"""Passes the API requests of tenants to the agent's socket, and the answers back, also streams and WebSockets."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import aiohttp
from aiohttp import web
from multidict import CIMultiDict
from yarl import URL

from girginosvm.core.errors import OutcomeUnknown, Problem, Unavailable
from girginosvm.core.system.socket_paths import short_address
from girginosvm.core.texts.phrases import phrase
from girginosvm.http import request_body
from girginosvm.http.listener import address_key, mark_authenticated
from girginosvm.http.portal.admission import Admission
from girginosvm.http.websocket import HEARTBEAT_S, MAX_MESSAGE_BYTES

MAX_BODY_BYTES: Final = 256 * 1024
# In its answers to a tenant who has signed in, the agent names the customer. Clients do not get this header.
CUSTOMER_HEADER: Final = "Girginosvm-Customer"
# Headers that concern one connection only (RFC 9110, 7.6.1), and those that only the portal itself may set.
_NOT_PASSED: Final = frozenset(
    (
        *("connection", "keep-alive", "te", "trailer", "transfer-encoding", "upgrade", "expect", "content-length"),
        *("cookie", "forwarded", "x-real-ip", "date", CUSTOMER_HEADER.lower()),
    )
)
_NOT_PASSED_PREFIXES: Final = ("proxy-", "sec-websocket-", "x-forwarded-")
# A request may wait 300 s for an operation, and streams send something more often.
_AGENT_SILENCE_S: Final = 330.0
_WRITE_TIMEOUT_S: Final = 30.0
_WebSocket = web.WebSocketResponse | aiohttp.ClientWebSocketResponse


class _UpgradeRefused(Exception):
    """Carries the agent's answer out of ``ws_connect``, which would drop its body."""

    def __init__(self, answer: aiohttp.ClientResponse) -> None:
        self.answer = answer


async def _keep_refusal(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    answer = await send(request)
    if "Upgrade" in request.headers and answer.status != 101:
        raise _UpgradeRefused(answer)
    return answer


class AgentProxy:
    """The portal's connections to the agent. It connects again by itself after the agent has restarted."""

    def __init__(self, socket: Path) -> None:
        self._admission = Admission()
        self._resources = contextlib.ExitStack()
        self._session = aiohttp.ClientSession(
            connector=aiohttp.UnixConnector(self._resources.enter_context(short_address(socket)), limit=0),
            cookie_jar=aiohttp.DummyCookieJar(),  # it would give the session of one tenant to the next
            auto_decompress=False,
            skip_auto_headers=("Accept", "Accept-Encoding", "Content-Type", "User-Agent"),
            timeout=aiohttp.ClientTimeout(total=None, sock_connect=5, sock_read=_AGENT_SILENCE_S),
            middlewares=(_keep_refusal,),
        )

    async def close(self) -> None:
        """Close all connections, which ends streams and WebSockets."""
        await self._session.close()
        self._resources.close()

    async def forward(self, request: web.Request, address: str) -> web.StreamResponse:
        """Return the agent's answer to a request from this address. Raises a Problem if there is none."""
        is_read = request.method in ("GET", "HEAD")
        with self._admission.admit(address_key(address), _credentials(request), is_read=is_read):
            # The agent sees a request only when it is complete, so slow clients cost it nothing.
            body = await request_body.read_json(request, limit=MAX_BODY_BYTES)
            try:
                async with self._admission.turn():
                    answer = await self._send(request, address, body)
            except (aiohttp.ClientError, TimeoutError) as error:
                raise _no_answer(is_read or isinstance(error, aiohttp.ClientConnectorError)) from error
            async with answer:
                if isinstance(answer, aiohttp.ClientWebSocketResponse):
                    mark_authenticated(request, _credentials(request))  # the agent opens none for visitors
                    return await _relay_websocket(request, answer)
                self._note_customer(request, answer)
                return await _relay_answer(request, answer)

    async def _send(
        self, request: web.Request, address: str, body: bytes
    ) -> aiohttp.ClientResponse | aiohttp.ClientWebSocketResponse:
        url = URL(f"http://agent{request.rel_url.raw_path_qs}", encoded=True)
        headers = _passed_headers(request.headers.items())
        headers["X-Forwarded-For"] = address
        if cookies := _portal_cookies(request):
            headers["Cookie"] = cookies
        if request.method != "GET" or not web.WebSocketResponse().can_prepare(request).ok:
            return await self._session.request(
                request.method, url, headers=headers, data=body or None, allow_redirects=False
            )
        protocols = [name.strip() for name in request.headers.get("Sec-WebSocket-Protocol", "").split(",") if name]
        try:
            return await self._session.ws_connect(url, headers=headers, protocols=protocols)
        except _UpgradeRefused as refusal:
            return refusal.answer

    def _note_customer(self, request: web.Request, answer: aiohttp.ClientResponse) -> None:
        customer = answer.headers.get(CUSTOMER_HEADER, "")
        if customer:
            mark_authenticated(request, customer)
        if customer or answer.status == 401:
            self._admission.remember(_credentials(request), customer)


def _portal_cookies(request: web.Request) -> str:
    """Return the cookies of the portal. A browser also sends those of the panel and of other sites on this host."""
    cookies = (cookie.strip() for cookie in request.headers.get("Cookie", "").split(";"))
    return "; ".join(cookie for cookie in cookies if "portal" in cookie.partition("=")[0] and cookie.isascii())


def _credentials(request: web.Request) -> str:
    return request.headers.get("Authorization", "") + _portal_cookies(request)


def _passed_headers(headers: Iterable[tuple[str, str]]) -> CIMultiDict[str]:
    return CIMultiDict(
        (name, value)
        for name, value in headers
        if name.lower() not in _NOT_PASSED and not name.lower().startswith(_NOT_PASSED_PREFIXES) and value.isprintable()
    )


def _no_answer(is_unchanged: bool) -> Problem:
    if is_unchanged:
        detail = phrase("the service is not available at the moment")
        return Unavailable("portal-unavailable", detail, retry_after_s=2)
    return OutcomeUnknown("portal-interrupted", phrase("the service did not answer; check whether the change was made"))


async def _relay_answer(request: web.Request, answer: aiohttp.ClientResponse) -> web.StreamResponse:
    """Send the answer piece by piece, as it arrives. A client that stops reading loses its connection."""
    response = web.StreamResponse(status=answer.status, headers=_passed_headers(answer.headers.items()))
    response.content_length = answer.content_length
    try:
        await response.prepare(request)
        async for chunk in answer.content.iter_any():
            async with asyncio.timeout(_WRITE_TIMEOUT_S):
                await response.write(chunk)
    except aiohttp.ClientError, OSError:
        if request.transport is not None:  # so that the client does not take the answer for complete
            request.transport.abort()
    return response


async def _relay_websocket(request: web.Request, agent: aiohttp.ClientWebSocketResponse) -> web.WebSocketResponse:
    client = web.WebSocketResponse(
        protocols=[agent.protocol] if agent.protocol else (),
        heartbeat=HEARTBEAT_S,
        max_msg_size=MAX_MESSAGE_BYTES,
        compress=False,
    )
    await client.prepare(request)
    copies = [asyncio.create_task(_copy(client, agent)), asyncio.create_task(_copy(agent, client))]
    try:
        await asyncio.wait(copies, return_when=asyncio.FIRST_COMPLETED)
        code = agent.close_code or aiohttp.WSCloseCode.OK
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_WRITE_TIMEOUT_S):
                is_lost = code == aiohttp.WSCloseCode.ABNORMAL_CLOSURE  # this code must not be sent (RFC 6455, 7.4.1)
                await client.close(code=aiohttp.WSCloseCode.GOING_AWAY if is_lost else code)
    finally:
        for copy in copies:
            copy.cancel()
    return client


async def _copy(source: _WebSocket, target: _WebSocket) -> None:
    with contextlib.suppress(OSError):
        async for message in source:
            if message.type is aiohttp.WSMsgType.BINARY:
                await target.send_bytes(message.data)
            elif message.type is aiohttp.WSMsgType.TEXT:
                await target.send_str(message.data)
