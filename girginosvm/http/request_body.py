"""Reads the JSON body of a request: limited in size and time, UTF-8, uncompressed."""

from __future__ import annotations

import asyncio
import codecs
import contextlib
import json
from collections.abc import Awaitable, Callable, Collection
from typing import Final

import msgspec
from aiohttp import web

from girginosvm.core.errors import Invalid, Unavailable, field_error
from girginosvm.core.parsing.text import decode_text
from girginosvm.core.texts.phrases import phrase

MAX_BYTES: Final = 1024 * 1024
# Limit for clients that have not signed in.
MAX_UNAUTHENTICATED_BYTES: Final = 16 * 1024
_TIMEOUT_S: Final = 30.0
_UTF_8_NAMES: Final = ("utf-8", "utf8", "utf-8-sig", "us-ascii", "ascii")

# Gets the beginning of a body, and raises a problem unless the rest may be read.
CheckStart = Callable[[bytes], Awaitable[None]]


async def read_json(
    request: web.Request, *, limit: int = MAX_BYTES, checked_limit: int = 0, check_start: CheckStart | None = None
) -> bytes:
    """Return the JSON body of the request, or b"" if there is none.

    It must arrive within 30 s and have at most ``limit`` bytes. With ``check_start``, at most ``checked_limit`` bytes
    are allowed: the function is called with the first ``limit`` bytes before the rest is read.
    """
    data = await _read_bytes(request, limit, checked_limit if check_start is not None else limit, check_start)
    return _check_encoding(request, data) if data else b""


async def read_json_or_file(request: web.Request, file_field: str, fields: Collection[str]) -> bytes:
    """Return a JSON object of ``fields``. Any other body is a text file, and becomes the value of ``file_field``.

    The Content-Type does not count, since `curl --data-binary @FILE` sends that of a form.
    """
    data = await _read_bytes(request, MAX_BYTES, MAX_BYTES, None)
    with contextlib.suppress(ValueError, RecursionError, msgspec.MsgspecError):
        if all(name in fields for name in msgspec.json.decode(data or b"{}", type=dict[str, msgspec.Raw])):
            return data
    try:
        return msgspec.json.encode({file_field: decode_text(data)})
    except ValueError as error:
        detail = phrase("{reason}", reason=error)
        raise Invalid("body-invalid", detail, errors=(field_error(f"/{file_field}", detail),)) from error


async def _read_bytes(request: web.Request, limit: int, maximum: int, check_start: CheckStart | None) -> bytes:
    if (request.content_length or 0) > maximum:
        raise _too_large(maximum)
    reject_compressed(request)
    # Most bodies arrive together with the header. It is faster to read them without waiting.
    data = (
        request.content.read_nowait() if request.content.is_eof() else await _read(request, limit, maximum, check_start)
    )
    if len(data) > maximum:
        raise _too_large(maximum)
    return data


def reject_compressed(request: web.Request) -> None:
    """Raise Invalid ``content-type-wrong`` for a compressed body, whose real size is not known in advance."""
    encoding = request.headers.get("Content-Encoding", "identity").strip().lower()
    if encoding not in ("", "identity"):
        detail = phrase("compressed bodies are not supported (Content-Encoding: {encoding})", encoding=encoding[:40])
        raise Invalid("content-type-wrong", detail, hint=phrase("send the body uncompressed, without Content-Encoding"))


async def _read(request: web.Request, limit: int, maximum: int, check_start: CheckStart | None) -> bytes:
    data = bytearray()
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            async for chunk in request.content.iter_any():
                data += chunk
                if len(data) > maximum:
                    raise _too_large(maximum)
                if check_start is not None and len(data) > limit:
                    await check_start(bytes(data[:limit]))
                    check_start = None
    except TimeoutError as error:
        raise Unavailable(
            "body-slow", phrase("the body was not received within {timeout_s} s", timeout_s=f"{_TIMEOUT_S:g}")
        ) from error
    return bytes(data)


def _check_encoding(request: web.Request, data: bytes) -> bytes:
    content_type = request.content_type if "Content-Type" in request.headers else "missing"
    if content_type != "application/json":
        raise Invalid(
            "content-type-wrong",
            phrase(
                "the Content-Type of the body must be application/json, not {content_type}",
                content_type=content_type[:100],
            ),
        )
    encoding = (request.charset or json.detect_encoding(data)).lower()
    try:
        if encoding not in _UTF_8_NAMES:
            raise ValueError(f"the encoding must be UTF-8, not {encoding[:40]}")
        data.decode()
    except ValueError as error:
        raise Invalid(
            "body-not-json",
            phrase("the body is not valid JSON: {reason}", reason=error),
            errors=(field_error("", str(error)),),
        ) from error
    return data.removeprefix(codecs.BOM_UTF8)


def _too_large(limit: int) -> Invalid:
    return Invalid("body-too-large", phrase("the body is larger than {limit} bytes", limit=f"{limit:,}"))
