"""HTTP client for requests to nodes that are not members of the same cluster yet, over TLS 1.3.

A joining node knows only the fingerprint of the cluster's CA, from the join token. It fetches the CA certificate over
an unverified connection first, and trusts it if the fingerprint matches.
"""

from __future__ import annotations

import os
import ssl
from email.utils import parsedate_to_datetime
from typing import Any, Final

import aiohttp
import msgspec

from girginosvm.core.errors import HostError, Invalid, OutcomeUnknown, Unavailable
from girginosvm.core.system.tls_without_expiry import ignore_expiry
from girginosvm.core.texts.phrases import phrase
from girginosvm.http.certificates import client_hello
from girginosvm.http.problems import problem_from_document

_MAX_RESPONSE_BYTES: Final = 4 * 1024 * 1024
_CONNECT_TIMEOUT_S: Final = 5.0
_CONNECT_HINT: Final = phrase(
    "check the address and port, whether girginosvm is running there, and whether a firewall blocks the port"
)


def unverified_context() -> ssl.SSLContext:
    """Return a context that encrypts, but does not check certificates. Verify what is received before using it."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def pinned_context(ca: str) -> ssl.SSLContext:
    """Return a context that accepts only nodes whose certificate this CA (PEM) has signed.

    Addresses are not checked: the CA signs certificates for nodes only. The client identifies itself as a node, because
    centers may show users a certificate of another CA.
    """
    context = ignore_expiry(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False
    context.set_alpn_protocols([client_hello.NODE_PROTOCOL, client_hello.HTTP_PROTOCOL])
    try:
        context.load_verify_locations(cadata=ca)
    except ssl.SSLError as error:
        raise Invalid("certificate-unreadable", phrase("invalid CA certificate: {reason}", reason=error)) from error
    return context


async def request[T](
    base: str,
    method: str,
    path: str,
    response_type: type[T],
    *,
    context: ssl.SSLContext,
    body: object = None,
    deadline_s: float = 15.0,
) -> T:
    """Send one request to the node at ``base`` (https://HOST:PORT) and return its decoded response.

    Raises the problem that the node returns. Unavailable ``node-unreachable`` means that the request was not executed,
    OutcomeUnknown ``node-silent`` that it may have been.
    """
    timeout = aiohttp.ClientTimeout(total=deadline_s, sock_connect=_CONNECT_TIMEOUT_S)
    data = None if body is None else msgspec.json.encode(body)
    headers = {"Content-Type": "application/json"} if data is not None else {}
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout, trust_env=False) as session,
            session.request(
                method, base.rstrip("/") + path, data=data, headers=headers, ssl=context, allow_redirects=False
            ) as response,
        ):
            content = await response.content.read(_MAX_RESPONSE_BYTES + 1)
            while len(content) <= _MAX_RESPONSE_BYTES and (chunk := await response.content.read(_MAX_RESPONSE_BYTES)):
                content += chunk
            status = response.status
    except aiohttp.ClientSSLError as error:
        raise HostError(
            "node-strange", phrase("the certificate of {base} is not trusted: {reason}", base=base, reason=error)
        ) from error
    except aiohttp.ClientConnectorError as error:
        raise Unavailable(
            "node-unreachable",
            phrase("cannot connect to {base}: {reason}", base=base, reason=_reason(error)),
            hint=_CONNECT_HINT,
            retry_after_s=2,
        ) from error
    except (aiohttp.InvalidURL, UnicodeError) as error:  # a label of a name may be longer than 63, or empty
        raise Invalid(
            "url-invalid", phrase("invalid node URL {base}; use for example https://192.0.2.10:1997", base=repr(base))
        ) from error
    except (aiohttp.ClientError, TimeoutError) as error:
        raise OutcomeUnknown(
            "node-silent", phrase("{base} did not answer: {reason}", base=base, reason=error or type(error).__name__)
        ) from error
    return _decode_response(base, status, content, response_type)


async def remote_clock_ms(base: str, *, context: ssl.SSLContext, deadline_s: float = 2.0) -> int:
    """Return the wall clock of the node at ``base`` in ms UTC, from the ``Date`` header (RFC 9110, 6.6.1).

    The header has whole seconds, so the middle of the second is returned. Raises Unavailable ``node-unreachable``.
    """
    timeout = aiohttp.ClientTimeout(total=deadline_s)
    try:
        async with (
            aiohttp.ClientSession(timeout=timeout, trust_env=False) as session,
            session.head(base.rstrip("/") + "/v1/health", ssl=context, allow_redirects=False) as response,
        ):
            return round(parsedate_to_datetime(response.headers["Date"]).timestamp() * 1000) + 500
    except (aiohttp.ClientError, TimeoutError, KeyError, ValueError) as error:
        raise Unavailable(
            "node-unreachable",
            phrase("{base} did not report its time: {reason}", base=base, reason=error or type(error).__name__),
        ) from error


def _reason(error: aiohttp.ClientConnectorError) -> str:
    """Return the operating system's error message instead of aiohttp's."""
    number = error.os_error.errno
    return os.strerror(number) if number and number > 0 else str(error.os_error or error)


def _decode_response[T](base: str, status: int, content: bytes, response_type: type[T]) -> T:
    if len(content) > _MAX_RESPONSE_BYTES:
        raise HostError(
            "node-strange",
            phrase(
                "the answer of {base} is larger than {max_response_bytes} bytes",
                base=base,
                max_response_bytes=f"{_MAX_RESPONSE_BYTES:,}",
            ),
        )
    try:
        if status >= 400:
            raise problem_from_document(msgspec.json.decode(content, type=dict[str, Any]))
        return msgspec.json.decode(content, type=response_type)
    except msgspec.MsgspecError as error:
        raise HostError(
            "node-strange",
            phrase(
                "unexpected answer from {base} (HTTP status {status}); is it a girginosvm node? {reason}",
                base=base,
                status=status,
                reason=error,
            ),
        ) from error
