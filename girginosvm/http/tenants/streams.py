"""Serves the WebSockets and streamed responses of tenants, and ends them when the tenant loses access."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import AsyncGenerator, Coroutine, Iterator
from typing import Any, Final

import msgspec
from aiohttp import web

from girginosvm.core.errors import Invalid, Problem, Unavailable
from girginosvm.core.host.consoles import Channel
from girginosvm.core.tenant_actions import TenantStreamingRequest
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.http import websocket
from girginosvm.http.pages.static import SECURITY_HEADERS
from girginosvm.http.problems import problem_document
from girginosvm.http.tenants.backend import TenantBackend
from girginosvm.http.tenants.credentials import credential_of

MAX_PER_CUSTOMER: Final = 10
_MAX_TOTAL: Final = 200
_RECHECK_INTERVAL_S: Final = 1.0
_WRITE_TIMEOUT_S: Final = 10.0


class TenantStreams:
    """The open WebSockets and streamed responses of all tenants on this node."""

    def __init__(self, backend: TenantBackend) -> None:
        self._backend = backend
        self._count_by_customer: Counter[str] = Counter()
        self._is_closing = asyncio.Event()

    async def serve(self, request: web.Request, decoded: TenantStreamingRequest, tenant: Tenant) -> web.StreamResponse:
        """Send what the handler of the request returns."""
        resolved = await self._backend.resolve(decoded, tenant)
        with self._count(tenant):
            if decoded.action.status == 101:
                return await self._serve_websocket(request, resolved, tenant)
            chunks = (await self._backend.handle(resolved, tenant, idempotency_key="")).value
            headers = {"Content-Type": decoded.media_type, "Cache-Control": "no-store", **SECURITY_HEADERS}
            response = web.StreamResponse(headers=headers)
            async with contextlib.aclosing(chunks):
                await response.prepare(request)
                with contextlib.suppress(Problem, OSError):  # the status has been sent, so the response just ends
                    await self._run_while_allowed(request, resolved, _send_chunks(response, chunks))
            return response

    async def disconnect_all(self, _: web.Application) -> None:
        """End all responses, for the end of the process."""
        self._is_closing.set()

    async def _serve_websocket(
        self, request: web.Request, resolved: TenantStreamingRequest, tenant: Tenant
    ) -> web.StreamResponse:
        """Browsers do not show why a handshake failed. So an error of the handler is the last message, as text."""
        socket = web.WebSocketResponse(
            timeout=1, heartbeat=websocket.HEARTBEAT_S, max_msg_size=websocket.MAX_MESSAGE_BYTES, compress=False
        )
        if not socket.can_prepare(request).ok:
            raise Invalid("request-invalid", phrase("this URL accepts only WebSocket connections"))
        await socket.prepare(request)
        try:
            channel: Channel = (await self._backend.handle(resolved, tenant, idempotency_key="")).value
            user = websocket.WebSocketChannel(socket)
            try:
                await self._run_while_allowed(
                    request, resolved, websocket.copy(channel, user), websocket.copy(user, channel)
                )
            finally:
                await channel.close()
        except Problem as problem:
            document = problem_document(self._backend.filter_error(problem))
            with contextlib.suppress(OSError):  # the user has left
                await socket.send_str(msgspec.json.encode(document).decode())
        await socket.close()
        return socket

    async def _run_while_allowed(
        self, request: web.Request, resolved: TenantStreamingRequest, *work: Coroutine[Any, Any, object]
    ) -> None:
        """Run ``work`` until a part of it ends. Raises the problem that a new request would get, once there is one."""
        tasks = [asyncio.create_task(each) for each in (*work, self._watch(request, resolved), self._is_closing.wait())]
        try:
            await next(asyncio.as_completed(tasks))
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _watch(self, request: web.Request, resolved: TenantStreamingRequest) -> None:
        while request.transport is not None and not request.transport.is_closing():
            await asyncio.sleep(_RECHECK_INTERVAL_S)
            tenant = await self._backend.authenticate(credential_of(request))
            await self._backend.check_stream(resolved, tenant)

    @contextlib.contextmanager
    def _count(self, tenant: Tenant) -> Iterator[None]:
        if self._count_by_customer[tenant.customer] >= MAX_PER_CUSTOMER:
            detail = phrase("{count} consoles are open already; close one of them", count=MAX_PER_CUSTOMER)
            raise Unavailable("too-many", detail, retry_after_s=5)
        if self._count_by_customer.total() >= _MAX_TOTAL:
            raise Unavailable("too-many-listeners", phrase("too many consoles are being opened"), retry_after_s=5)
        self._count_by_customer[tenant.customer] += 1
        try:
            yield
        finally:
            self._count_by_customer -= Counter([tenant.customer])


async def _send_chunks(response: web.StreamResponse, chunks: AsyncGenerator[bytes]) -> None:
    async for chunk in chunks:
        async with asyncio.timeout(_WRITE_TIMEOUT_S):
            await response.write(chunk)
