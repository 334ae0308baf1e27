"""Sends a file that a handler reads while it is being sent."""

from __future__ import annotations

import asyncio
from typing import Final
from urllib.parse import quote

from aiohttp import web

from girginosvm.core.action import AgentRequest
from girginosvm.core.downloads import Attachment
from girginosvm.core.errors import Problem
from girginosvm.http.backend import Backend, Caller
from girginosvm.http.pages.static import SECURITY_HEADERS
from girginosvm.http.routes import change_reason

_STALL_S: Final = 120.0  # a client or a source that is silent for so long must not keep the file open


async def send_attachment(
    request: web.Request, agent_request: AgentRequest, caller: Caller, backend: Backend
) -> web.StreamResponse:
    """A browser saves the file, and never shows it. After an error the response stays incomplete (RFC 9112, 8)."""
    result = await backend.handle(agent_request, caller, idempotency_key="", reason=change_reason(request))
    attachment: Attachment = result.value
    try:
        response = web.StreamResponse(
            headers={
                **SECURITY_HEADERS,
                "Content-Type": "application/octet-stream",
                "Content-Disposition": f"attachment; filename*=UTF-8''{quote(attachment.name, safe='')}",
                "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; sandbox",
                "Cache-Control": "no-store",
                "X-Accel-Buffering": "no",
            }
        )
        response.content_length = attachment.size_bytes
        await response.prepare(request)
        is_complete = request.method == "HEAD" or await _send_body(response, attachment)
        if not is_complete and request.transport is not None:
            request.transport.abort()
    finally:
        await attachment.close()
    return response


async def _send_body(response: web.StreamResponse, attachment: Attachment) -> bool:
    """Return whether all of it was sent."""
    sent_bytes = 0
    try:
        async with asyncio.timeout(_STALL_S) as limit:
            async for chunk in attachment.chunks:
                await response.write(chunk)
                sent_bytes += len(chunk)
                limit.reschedule(asyncio.get_running_loop().time() + _STALL_S)
    except Problem, OSError:
        return False
    return attachment.size_bytes in (None, sent_bytes)
