"""Reads the signed list of a mirror, and downloads a bundle from it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Final
from urllib.parse import quote, urlsplit

from girginosvm.core.errors import HostError, Invalid, SafetyCheckFailed, field_error
from girginosvm.core.host.release_types import RELEASE_LIST_NAME, RELEASE_LIST_SIGNATURE_NAME, ReleaseList
from girginosvm.core.parsing.text import redact_url
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.timestamps import rfc3339
from girginosvm.hypervisor.storage import mirror_client

_MAX_LIST_BYTES: Final = 1 << 20
_CHUNK_BYTES: Final = 1 << 20


def normalize_url(text: str) -> str:
    """Return the URL of a mirror's directory, also if the text names the list in it. Raises Invalid."""
    scheme, separator, rest = text.strip().removesuffix(RELEASE_LIST_NAME).rstrip("/").partition("://")
    url = scheme.lower() + separator + rest
    with contextlib.suppress(Invalid, ValueError):
        if mirror_client.is_url(url) and urlsplit(mirror_client.validate_source(url)).port != 0:
            return url
    shown = redact_url(text).partition("?")[0]
    detail = phrase("{url} is not an http(s) URL without user name, password and query", url=shown)
    raise Invalid("source-invalid", detail, errors=(field_error("/url", detail),))


def file_url(mirror: str, name: str) -> str:
    """Return the URL of a file on the mirror."""
    return f"{mirror}/{quote(name)}"


async def download(url: str) -> AsyncGenerator[bytes, None]:
    """Yield a file of the mirror. An administrator has named it, so it may also be on this host."""
    try:
        response = await asyncio.to_thread(mirror_client.http_response, url, {}, trusted=(url,))
    except SafetyCheckFailed as error:
        detail = phrase("{url} is at an address that no mirror may have, such as a link-local one", url=url)
        raise SafetyCheckFailed(error.code, detail, hint="girginosvm update mirror set URL") from error
    with response:
        while chunk := await asyncio.to_thread(response.read, _CHUNK_BYTES):
            yield chunk


async def _read_small_file(url: str) -> bytes:
    data = bytearray()
    async with contextlib.aclosing(download(url)) as chunks:
        async for chunk in chunks:
            data += chunk
            if len(data) > _MAX_LIST_BYTES:
                raise HostError("mirror-refused", phrase("{url} is larger than 1 MiB", url=url))
    return bytes(data)


async def read_list(context: NodeContext, mirror: str) -> ReleaseList:
    """Return the mirror's list. Raises SafetyCheckFailed if it is changed, foreign or expired."""
    data = await _read_small_file(file_url(mirror, RELEASE_LIST_NAME))
    signature = await _read_small_file(file_url(mirror, RELEASE_LIST_SIGNATURE_NAME))
    listed = await context.releases.verify_list(data, signature)
    if listed.expires_ms <= context.clock.wall_ms():
        raise SafetyCheckFailed(
            "release-expired",
            phrase(
                "the mirror's list of releases expired on {date}, so it may withhold newer ones",
                date=rfc3339(listed.expires_ms)[:10],
            ),
            hint=phrase("check this host's clock, and bring the mirror up to date; or use: update apply --file BUNDLE"),
        )
    return listed
