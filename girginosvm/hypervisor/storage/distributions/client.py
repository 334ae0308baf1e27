"""Gets checksums and images from a distribution.

The checksum decides what a node accepts, so it has to come from the distribution's own server. The request for the
image may be redirected to any public server, as Debian does it.
"""

from __future__ import annotations

import http.client
import ssl
from typing import Final
from urllib.parse import urlsplit

from girginosvm.core.errors import HostError, SafetyCheckFailed
from girginosvm.core.parsing.text import redact_url
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.storage.distributions.internet import Internet
from girginosvm.hypervisor.storage.mirror_client import Response, StallTimeout
from girginosvm.hypervisor.storage.url_download import MAX_REDIRECTS, REDIRECTS, download_failed, redirect_target

_MAX_CHECKSUM_FILE_BYTES: Final = 1024 * 1024


def unreachable(url: str, reason: object) -> HostError:
    """Return the error for a server that gives no answer."""
    return HostError(
        "distribution-unreachable",
        phrase("this node cannot reach {host}: {reason}", host=urlsplit(url).hostname, reason=reason),
    )


def read_checksums(internet: Internet, url: str) -> str:
    """Return the text of a checksum file. Raises SafetyCheckFailed ``distribution-untrusted`` for a redirect."""
    response, _ = _get(internet, url, {})
    with response:
        if response.status in REDIRECTS:
            detail = phrase("the checksum file {url} is redirected to another place", url=url)
            raise SafetyCheckFailed("distribution-untrusted", detail)
        _require_status(url, response, (200,))
        data = bytearray()
        while chunk := response.read(_MAX_CHECKSUM_FILE_BYTES):
            data += chunk
            if len(data) > _MAX_CHECKSUM_FILE_BYTES:
                raise download_failed(url, phrase("the file is too large for a list of checksums"))
    return data.decode(errors="replace")


def image_size(internet: Internet, url: str) -> int:
    """Return the size of an image in bytes, without downloading it."""
    response, answer = _follow(internet, url, {})
    with response:
        if not answer.length:
            raise download_failed(url, phrase("the server does not report the size of the file"))
        return answer.length


def open_image(internet: Internet, url: str, headers: dict[str, str]) -> Response:
    """Return the response with an image, as ``mirror_client.http_response`` does for a mirror."""
    return _follow(internet, url, headers)[0]


def _follow(internet: Internet, url: str, headers: dict[str, str]) -> tuple[Response, http.client.HTTPResponse]:
    for _ in range(MAX_REDIRECTS + 1):
        response, answer = _get(internet, url, headers)
        location = answer.getheader("Location", "")
        if response.status not in REDIRECTS or not location:
            _require_status(url, response, (200, 206, 416) if "Range" in headers else (200,))
            return response, answer
        response.close()
        url = redirect_target(url, location)
    raise download_failed(url, phrase("the server redirects too often"))


def _require_status(url: str, response: Response, expected: tuple[int, ...]) -> None:
    if response.status not in expected:
        response.close()
        raise download_failed(url, phrase("the server answered with status {status}", status=response.status))


def _get(internet: Internet, url: str, headers: dict[str, str]) -> tuple[Response, http.client.HTTPResponse]:
    parts, timeout = urlsplit(url), None
    try:
        connection = internet.connect(parts.hostname or "", parts.port or 443)
        timeout = StallTimeout(connection.sock)
        target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
        own = {"Host": parts.netloc, "User-Agent": "girginosvm", "Connection": "close"}
        connection.request("GET", target, headers=headers | own)
        answer = connection.getresponse()
    except ssl.SSLCertVerificationError as error:
        detail = phrase(
            "the certificate of {host} is not trusted: {reason}", host=parts.hostname, reason=error.verify_message
        )
        raise SafetyCheckFailed("distribution-untrusted", detail) from error
    except (OSError, ValueError, http.client.HTTPException) as error:
        if timeout is not None:
            timeout.stop()
            connection.close()
        raise unreachable(url, getattr(error, "strerror", None) or str(error)[:200]) from error
    return Response(redact_url(url), answer, timeout), answer
