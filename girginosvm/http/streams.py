"""Handlers of streaming requests: serial consoles, and images for other nodes.

Uploads, attachments and live events have modules of their own.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator, AsyncIterator
from functools import partial
from typing import Final

from aiohttp import web

from girginosvm.core.action import AgentRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.attachments import send_attachment
from girginosvm.http.backend import Backend, Caller
from girginosvm.http.consoles import ConsoleServer
from girginosvm.http.credentials import AccessRecheck
from girginosvm.http.events import EventHub
from girginosvm.http.large_responses import send_pieces
from girginosvm.http.limits import ConcurrencyLimit
from girginosvm.http.listener import mark_authenticated
from girginosvm.http.pages.static import SECURITY_HEADERS
from girginosvm.http.peer_client import peer_certificate
from girginosvm.http.routes import StreamingHandler
from girginosvm.http.uploads import receive_upload

_WRITE_TIMEOUT_S: Final = 10.0


def handlers(hub: EventHub, consoles: ConsoleServer) -> dict[str, StreamingHandler]:
    """Return the handlers of all streaming requests by action name."""
    console_limit = ConcurrencyLimit(phrase("consoles"), "too-many-listeners", maximum=200, max_per_actor=20)
    upload_limit = ConcurrencyLimit(phrase("uploads"), "too-many-uploads", maximum=32, max_per_actor=4)
    return {
        "FollowEvents": hub.serve_stream,
        "UploadImage": partial(receive_upload, limit=upload_limit),
        "UploadBundle": partial(receive_upload, limit=upload_limit),
        "UploadImportFile": partial(receive_upload, limit=upload_limit),
        "RelayImportFile": send_attachment,
        "RelayImportCredentials": send_attachment,
        "SendBundle": send_attachment,
        "SerialOutput": partial(stream_output, limit=console_limit, hub=hub),
        "OpenConsole": consoles.serve_user,
        "ExportMetrics": send_metrics,
        "DownloadBackupFile": send_attachment,
        "RelayBackupFiles": send_attachment,
        "DownloadSupportBundle": send_attachment,
        "DownloadExport": send_attachment,
        "RelayExport": send_attachment,
    }


async def send_metrics(
    request: web.Request, agent_request: AgentRequest, caller: Caller, backend: Backend
) -> web.StreamResponse:
    """Send a text in the format of Prometheus."""
    result = await backend.handle(agent_request, caller, idempotency_key="", reason="")
    response = web.StreamResponse(headers={"Content-Type": "text/plain; version=0.0.4; charset=utf-8"})
    return await send_pieces(request, response, (part.encode() for part in result.value))


async def stream_output(
    request: web.Request,
    agent_request: AgentRequest,
    caller: Caller,
    backend: Backend,
    *,
    limit: ConcurrencyLimit,
    hub: EventHub,
) -> web.StreamResponse:
    """Send an output as plain text while it grows.

    Every 15 s, also without new output, check whether the client is still connected and may still read it.
    """
    assert caller.actor is not None
    agent_request = await backend.authorize(agent_request, caller.actor)
    with limit.acquire(caller.actor):
        chunks = await backend.open_output(agent_request, caller.actor, forwarded=caller.forwarded)
        response = web.StreamResponse(
            headers={
                "Content-Type": "text/plain; charset=utf-8",
                "Cache-Control": "no-store",
                "X-Accel-Buffering": "no",
                **SECURITY_HEADERS,
            }
        )
        await response.prepare(request)
        if request.method != "HEAD":
            await _send_chunks(
                request,
                response,
                chunks,
                hub.create_recheck(
                    request, agent_request.action.permission, caller, backend, getattr(agent_request, "vm", "")
                ),
                hub.heartbeat_s,
            )
    return response


async def _send_chunks(
    request: web.Request,
    response: web.StreamResponse,
    chunks: AsyncIterator[bytes],
    recheck: AccessRecheck,
    heartbeat_s: float,
) -> None:
    with contextlib.suppress(TimeoutError, ConnectionError):  # disconnected, or too slow
        async with contextlib.aclosing(_with_heartbeat(chunks, heartbeat_s)) as chunks_with_heartbeat:
            async for chunk in chunks_with_heartbeat:
                if request.transport is None or request.transport.is_closing() or not await recheck.still_valid():
                    break
                if chunk:
                    async with asyncio.timeout(_WRITE_TIMEOUT_S):
                        await response.write(chunk)


async def send_image(backend: Backend, request: web.Request) -> web.StreamResponse:
    """Send the file of an image to another member, from the start of the requested Range (RFC 9110, 14.2)."""
    mark_authenticated(request, await backend.authenticate_peer(peer_certificate(request)))
    path = await backend.image_path(request.match_info["image"])
    return web.FileResponse(path, headers={"Content-Type": "application/octet-stream", "Cache-Control": "no-store"})


async def _with_heartbeat(chunks: AsyncIterator[bytes], heartbeat_s: float) -> AsyncGenerator[bytes]:
    """Yield the chunks, and an empty one after each ``heartbeat_s`` without a chunk."""
    next_chunk: asyncio.Task[bytes] | None = None
    try:
        while True:
            next_chunk = next_chunk or asyncio.ensure_future(_next(chunks))
            await asyncio.wait({next_chunk}, timeout=heartbeat_s)
            if not next_chunk.done():
                yield b""
                continue
            chunk, next_chunk = next_chunk.result(), None
            if not chunk:
                return
            yield chunk
    finally:
        if next_chunk is not None:
            next_chunk.cancel()
            await asyncio.wait({next_chunk})


async def _next(chunks: AsyncIterator[bytes]) -> bytes:
    return await anext(chunks, b"")
