"""Downloads a file from a URL that an administrator has named.

Unlike a mirror, such a server may redirect, and its URLs may have a query. The address of each step is checked as
that of a mirror is. Errors never repeat a query, which may contain a secret.
"""

from __future__ import annotations

import http.client
import re
from collections.abc import Sequence
from typing import Final
from urllib.parse import urljoin, urlsplit

from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.parsing.text import redact_url
from girginosvm.core.system.host_ca import client_context
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.storage import mirror_client

MAX_REDIRECTS: Final = 5
REDIRECTS: Final = (301, 302, 303, 307, 308)
_URL: Final = re.compile(r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[!-~]*)?")


def open_url(url: str, *, trusted: Sequence[str]) -> tuple[mirror_client.Response, int | None]:
    """Return the response with the file, and its size if the server announces it.

    ``trusted`` are the sources in the node's settings. Raises Invalid ``source-invalid``, HostError ``image-fetch``,
    or SafetyCheckFailed ``mirror-address``.
    """
    if not _URL.fullmatch(url):
        raise Invalid("source-invalid", phrase("expected an http(s) URL without user name, password and spaces"))
    for _ in range(MAX_REDIRECTS + 1):
        answer, timeout = _get(url, trusted)
        response = mirror_client.Response(redact_url(url), answer, timeout)
        if answer.status == 200:
            return response, answer.length
        with response:
            location = answer.getheader("Location", "")
        if answer.status not in REDIRECTS or not location:
            raise download_failed(url, phrase("the server answered with status {status}", status=answer.status))
        url = redirect_target(url, location)
    raise download_failed(url, phrase("the server redirects too often"))


def download_failed(url: str, reason: object) -> HostError:
    """Return the error for a download that cannot be completed."""
    return HostError("image-fetch", phrase("cannot download {url}: {reason}", url=redact_url(url), reason=reason))


def redirect_target(url: str, location: str) -> str:
    """Return the URL to which a server redirects. Raises HostError if it is invalid, or leaves TLS."""
    try:
        target = urljoin(url, location)
    except ValueError:
        target = ""
    if not _URL.fullmatch(target) or (url.startswith("https:") and not target.startswith("https:")):
        raise download_failed(url, phrase("the server redirects to a URL that is invalid or not encrypted"))
    return target


def _get(url: str, trusted: Sequence[str]) -> tuple[http.client.HTTPResponse, mirror_client.StallTimeout]:
    timeout: mirror_client.StallTimeout | None = None
    try:
        parts = urlsplit(url)
        host, is_secure = parts.hostname or "", parts.scheme == "https"
        port = parts.port or (443 if is_secure else 80)
        addresses = mirror_client.resolve_safely(
            host, port, trusted=mirror_client.is_trusted(url, trusted), resolve=mirror_client.resolve_with_system
        )
        context = client_context() if is_secure else None
        connection = mirror_client.PinnedConnection(host, port, addresses, context)
        connection.connect()
        timeout = mirror_client.StallTimeout(connection.sock)
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        connection.request("GET", target, headers={"Host": parts.netloc, "Connection": "close"})
        return connection.getresponse(), timeout
    except (OSError, ValueError, http.client.HTTPException) as error:
        if timeout is not None:
            timeout.stop()
        raise download_failed(url, str(error)) from error
