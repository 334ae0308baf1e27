"""Asks a server for a JSON object over verified TLS. No redirect is followed, and no proxy is used."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
from collections.abc import Mapping
from typing import Any, Final, NamedTuple
from urllib.parse import urlencode, urlsplit

import msgspec

from girginosvm import __version__
from girginosvm.core.system.server_connection import Connection, SendError, tls_context
from girginosvm.core.system.threads import in_own_thread
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.center.service import host_of

TIMEOUT_S: Final = 10
_MAX_BYTES: Final = 1 << 20


class JsonAnswer(NamedTuple):
    """The status and the body of an answer. The body is empty unless it is a JSON object.

    ``location`` is the target of a redirect.
    """

    status: int
    body: dict[str, Any]
    location: str = ""


async def send(url: str, ca_cert: str, *, form: Mapping[str, str] | None = None, authorization: str = "") -> JsonAnswer:
    """GET a URL, or POST a form to it."""
    require_https(url)
    connection = Connection()
    try:
        async with asyncio.timeout(TIMEOUT_S):
            return await in_own_thread(lambda: _send(connection, url, ca_cert, form, authorization), "oidc")
    except OSError as error:
        raise SendError(connection.describe(error)) from None
    except http.client.HTTPException, ValueError:
        reason = phrase("{server} does not speak {protocol}", server=connection.server, protocol="HTTP")
        raise SendError(reason) from None
    finally:
        connection.close()


async def get(url: str, ca_cert: str, *, authorization: str = "") -> dict[str, Any]:
    """Return the JSON object at a URL."""
    answer = await send(url, ca_cert, authorization=authorization)
    if answer.status != 200:
        raise SendError(phrase("{server} has answered {reply}", server=url, reply=answer.status))
    return answer.body


def require_https(url: str) -> None:
    """Raise SendError unless the text is an https URL."""
    if not (url.isascii() and url.isprintable() and host_of(url) and urlsplit(url).scheme == "https"):
        raise SendError(phrase("the provider names {url}, which is not an https URL", url=repr(url[:200])))


def _send(
    connection: Connection, url: str, ca_cert: str, form: Mapping[str, str] | None, authorization: str
) -> JsonAnswer:
    parts, host = urlsplit(url), host_of(url)
    headers = {
        "Host": parts.netloc.rpartition("@")[2],
        "Accept": "application/json",
        "User-Agent": f"girginosvm/{__version__}",
        "Connection": "close",
    }
    if authorization:
        headers["Authorization"] = authorization
    if form is not None:
        headers["Content-Type"] = "application/x-www-form-urlencoded"
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    with contextlib.closing(http.client.HTTPConnection(host, parts.port or 443)) as client:
        client.sock = connection.open(host, parts.port or 443)
        client.sock = tls_context(ca_cert).wrap_socket(client.sock, server_hostname=host)
        client.request("GET" if form is None else "POST", target, None if form is None else urlencode(form), headers)
        with client.getresponse() as response:
            status, content, location = response.status, response.read(_MAX_BYTES), response.getheader("Location", "")
    try:
        return JsonAnswer(status, msgspec.json.decode(content, type=dict[str, Any]), location)
    except msgspec.DecodeError, UnicodeDecodeError, RecursionError:
        return JsonAnswer(status, {}, location)
