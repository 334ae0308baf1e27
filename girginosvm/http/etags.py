"""Entity tags, with which a client asks whether a response has changed (RFC 9110, 8.8.3)."""

from __future__ import annotations

import hashlib
from typing import Any, NamedTuple

import msgspec
from aiohttp import web


class TaggedJson(NamedTuple):
    """A value as JSON, and its ETag."""

    data: bytes
    tag: str


def etag(data: bytes) -> str:
    """Return a strong ETag for these bytes."""
    return f'"{hashlib.blake2b(data, digest_size=16).hexdigest()}"'


def tagged_json(value: Any) -> TaggedJson:
    """Encode a value as JSON, and compute its ETag."""
    data = msgspec.json.encode(value)
    return TaggedJson(data, etag(data))


def client_has(request: web.Request, tag: str) -> bool:
    """Return whether the client already has the content with this ETag (``If-None-Match``, weak comparison)."""
    header = request.headers.get("If-None-Match")
    return header is not None and tag in [known.strip().removeprefix("W/") for known in header.split(",")]
