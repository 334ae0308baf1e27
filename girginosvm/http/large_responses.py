"""Sends large responses in pieces, so that other requests are answered in between."""

from __future__ import annotations

import asyncio
import gzip
import io
import re
from collections.abc import Iterable
from functools import partial
from typing import Final

from aiohttp import web

from girginosvm.http.pages.static import SECURITY_HEADERS

_PIECE_BYTES: Final = 256 * 1024
_STALL_S: Final = 60.0
# gzip, unless its weight is 0 (RFC 9110, 12.5.3).
_ACCEPTS_GZIP: Final = re.compile(r"(^|,)\s*gzip\s*(,|$|;\s*q=(1|0\.0*[1-9]))", re.IGNORECASE)


async def send_compressed_json(request: web.Request, data: bytes, headers: dict[str, str]) -> web.StreamResponse:
    """Send ``data``, which is gzip; unpack it for a client that does not accept that."""
    response = web.StreamResponse(headers={**headers, "Vary": "Accept-Encoding"})
    response.content_type, response.charset = "application/json", "utf-8"
    source: io.BufferedIOBase = io.BytesIO(data)
    if _ACCEPTS_GZIP.search(request.headers.get("Accept-Encoding", "")):
        response.headers["Content-Encoding"] = "gzip"
    else:
        source = gzip.GzipFile(fileobj=source)
    return await send_pieces(request, response, iter(partial(source.read, _PIECE_BYTES), b""))


async def send_pieces(
    request: web.Request, response: web.StreamResponse, pieces: Iterable[bytes]
) -> web.StreamResponse:
    """Send the headers of ``response``, and then its body. A stalled client is cut off."""
    response.headers.update(SECURITY_HEADERS)  # the middleware comes too late for a stream
    try:
        await response.prepare(request)
        for piece in () if request.method == "HEAD" else pieces:
            async with asyncio.timeout(_STALL_S):
                await response.write(piece)
            await asyncio.sleep(0)  # a fast client never makes the write wait
    except OSError:
        if request.transport is not None:
            request.transport.abort()
    return response
