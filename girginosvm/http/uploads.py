"""Receives uploaded files: written to disk while they arrive, with limits for size, speed and number."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncGenerator, Callable
from pathlib import Path
from typing import Final

import msgspec
from aiohttp import StreamReader, web

from girginosvm.core.action import AgentRequest
from girginosvm.core.errors import Invalid, OutcomeUnknown, disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.system.threads import finish_in_thread
from girginosvm.core.system.write_behind import WriteBehind
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.backend import Backend, Caller, Upload
from girginosvm.http.limits import ConcurrencyLimit
from girginosvm.http.request_body import reject_compressed
from girginosvm.http.routes import ascii_header, change_reason, json_response

# The client must send at least this many bytes in this many seconds of waiting.
_STALL_TIMEOUT_S: Final = 60.0
_MIN_BYTES_PER_TIMEOUT: Final = 64 * 1024
_CHUNK_BYTES: Final = 1024 * 1024

CheckSize = Callable[[int], None]


async def receive_upload(
    request: web.Request, agent_request: AgentRequest, caller: Caller, backend: Backend, *, limit: ConcurrencyLimit
) -> web.StreamResponse:
    """Store the body in a temporary file and pass it to the backend.

    The file is deleted afterwards if it still exists.
    """
    assert caller.actor is not None
    agent_request = await backend.authorize(agent_request, caller.actor)
    reject_compressed(request)
    key, reason = ascii_header(request, "Idempotency-Key"), change_reason(request)
    with limit.acquire(caller.actor):
        path, check_size = backend.reserve_upload_space(agent_request, request.content_length)
        try:
            uploaded = Upload(path=path, size_bytes=await _save_body(request, path, check_size))
            result = await backend.store_upload(
                agent_request, caller.actor, uploaded, idempotency_key=key, reason=reason
            )
        finally:
            path.unlink(missing_ok=True)
    return json_response(request, result, msgspec.to_builtins(result.value), agent_request.action.status)


async def _save_body(request: web.Request, path: Path, check_size: CheckSize) -> int:
    try:
        return await _copy_body(request, path, check_size)
    except ConnectionError:
        raise
    except OSError as error:
        raise disk_error("upload-failed", phrase("cannot save the upload"), error) from error


async def _copy_body(request: web.Request, path: Path, check_size: CheckSize) -> int:
    size = 0
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW, 0o600)
    failpoint("upload.write:before")
    file, block = WriteBehind(handle), bytearray()

    def write_block() -> None:
        file.write(size - len(block), block)
        block.clear()

    try:
        async for chunk in _read_chunks(request.content):
            size += len(chunk)
            check_size(size)
            block += chunk
            if len(block) >= _CHUNK_BYTES:
                await finish_in_thread(write_block)
        await finish_in_thread(write_block)
        await finish_in_thread(lambda: os.fsync(handle))
    finally:
        os.close(handle)
    failpoint("upload.write:after")
    if not size:
        raise Invalid("body-empty", phrase("the request has no body; send the file as the body"))
    return size


async def _read_chunks(content: StreamReader) -> AsyncGenerator[bytes]:
    """Yield the body in chunks. Raises OutcomeUnknown ``upload-stalled`` if the client is too slow.

    Only the time spent waiting for the client counts, not the time for writing to the disk.
    """
    loop = asyncio.get_running_loop()
    waited_s, received = 0.0, 0
    while True:
        started = loop.time()
        try:
            async with asyncio.timeout(_STALL_TIMEOUT_S - waited_s):
                chunk = await content.read(_CHUNK_BYTES)
        except TimeoutError as error:
            detail = phrase(
                "upload stopped: less than {min_bytes_per_timeout} bytes were received in {stall_timeout_s} s",
                min_bytes_per_timeout=f"{_MIN_BYTES_PER_TIMEOUT:,}",
                stall_timeout_s=f"{_STALL_TIMEOUT_S:g}",
            )
            raise OutcomeUnknown("upload-stalled", detail) from error
        if not chunk:
            return
        waited_s, received = waited_s + loop.time() - started, received + len(chunk)
        if received >= _MIN_BYTES_PER_TIMEOUT:
            waited_s, received = 0.0, 0
        yield chunk
