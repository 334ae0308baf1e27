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
from girginosvm.features.administration.update.commands import MAX_MIRROR_URL_LENGTH
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.hypervisor.storage import mirror_client

_MAX_LIST_BYTES: Final = 1 << 20
_CHUNK_BYTES: Final = 1 << 20
_SET_HINT: Final = "girginosvm update mirror set URL"
_FAILURE_HINT: Final = phrase("check the mirror and its URL; or use a file: girginosvm update apply --file BUNDLE")


def normalize_url(text: str) -> str:
    """Return the URL of a mirror's directory, also if the text names the list in it. Raises Invalid.

    Its path is percent-encoded, as a browser does it."""
    scheme, separator, rest = text.strip().removesuffix(RELEASE_LIST_NAME).rstrip("/").partition("://")
    host, slash, path = rest.partition("/")
    shown = redact_url(text).partition("?")[0]
    detail = phrase("{url} is not an http(s) URL without user name, password and query", url=shown)
    with contextlib.suppress(Invalid, ValueError):
        url = scheme.lower() + separator + host + slash + quote(path, safe="/%?#")
        if not host.rpartition("@")[2].isascii():
            detail = phrase("the host name in {url} has letters outside ASCII; write it in its xn-- form", url=shown)
        elif len(url) > MAX_MIRROR_URL_LENGTH:
            detail = phrase("the URL has more than {limit} characters when encoded", limit=MAX_MIRROR_URL_LENGTH)
        elif mirror_client.is_url(url) and urlsplit(mirror_client.validate_source(url)).port != 0:
            return url
    hint = "girginosvm update mirror set https://mirror.example.net/girginosvm"
    raise Invalid("update-mirror-invalid", detail, errors=(field_error("/url", detail),), hint=hint)


def file_url(mirror: str, name: str) -> str:
    """Return the URL of a file on the mirror."""
    return f"{mirror}/{quote(name)}"


async def download(url: str) -> AsyncGenerator[bytes]:
    """Yield a file of the mirror. An administrator has named it, so it may also be on this host."""
    try:
        with await asyncio.to_thread(mirror_client.http_response, url, {}, trusted=(url,)) as response:
            while chunk := await asyncio.to_thread(response.read, _CHUNK_BYTES):
                yield chunk
    except SafetyCheckFailed as error:
        detail = phrase(
            "{url} resolves to an address that is not allowed for a mirror, such as a link-local address", url=url
        )
        raise SafetyCheckFailed("update-mirror-address", detail, hint=_SET_HINT) from error
    except HostError as error:  # the client's codes lead to pages about images
        if error.code == "mirror-refused":
            raise HostError("update-mirror-refused", error.detail, hint=_FAILURE_HINT) from error
        raise HostError("update-mirror-away", error.detail, hint=_FAILURE_HINT) from error


async def _read_small_file(url: str) -> bytes:
    data = bytearray()
    async with contextlib.aclosing(download(url)) as chunks:
        async for chunk in chunks:
            data += chunk
            if len(data) > _MAX_LIST_BYTES:
                detail = phrase("{url} is larger than 1 MiB", url=url)
                raise HostError("update-mirror-refused", detail, hint=_FAILURE_HINT)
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
                "the mirror's list of releases expired on {date}, so newer releases may be missing from it",
                date=rfc3339(listed.expires_ms)[:10],
            ),
            hint=phrase("check this host's clock, and bring the mirror up to date; or use: update apply --file BUNDLE"),
        )
    return listed
