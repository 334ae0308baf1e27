"""Calls the URL of a webhook or a heartbeat. It blocks, so it runs in a thread.

Of the answer only the status is shown, and no redirect is followed. So a channel cannot be used to read from a server.
"""

from __future__ import annotations

import base64
import contextlib
import hmac
import http.client
import socket
from collections.abc import Mapping
from typing import Final
from urllib.parse import SplitResult, unquote_to_bytes, urlsplit

from girginosvm import __version__
from girginosvm.core.system.server_connection import Connection, SendError, tls_context
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import clauses, phrase
from girginosvm.features.monitoring.alert_channel.formats import webhook_body
from girginosvm.features.monitoring.alert_channel.notification import Notification
from girginosvm.features.monitoring.alert_channel.records import OpenChannel
from girginosvm.features.monitoring.alert_channel.sending import causes
from girginosvm.features.monitoring.alert_channel.validation import SIGNING_PREFIX

_PORTS: Final = {"http": 80, "https": 443}
# With these a server, or a firewall in front of it, can object to one body and accept the next.
_REFUSALS: Final = (400, 403, 406, 409, 413, 415, 422)
_MAX_BODY_BYTES: Final = 4096
_BODY_TIMEOUT_S: Final = 2


def signature(secret: str, message_id: str, timestamp_s: int, body: bytes) -> str:
    """Return the header ``webhook-signature`` of Standard Webhooks."""
    key = base64.b64decode(secret.removeprefix(SIGNING_PREFIX))
    digest = hmac.digest(key, f"{message_id}.{timestamp_s}.".encode() + body, "sha256")
    return f"v1,{base64.b64encode(digest).decode()}"


def post_message(
    connection: Connection, channel: OpenChannel, message_id: str, message: Notification, now_s: int
) -> None:
    """Send a message to a webhook. Each attempt is signed with its own time. Raises SendError or OSError."""
    media_type, body = webhook_body(channel.settings.format, message_id, message)
    headers = {"Content-Type": media_type, "webhook-id": message_id, "webhook-timestamp": str(now_s)}
    if secret := channel.secrets.get("signing_secret"):
        headers["webhook-signature"] = signature(secret, message_id, now_s, body)
    _request(connection, channel, "POST", headers, body)


def call_heartbeat(connection: Connection, channel: OpenChannel) -> None:
    """GET the URL of a heartbeat. Raises SendError or OSError."""
    _request(connection, channel, "GET", {"Cache-Control": "no-cache"}, None)


def _request(
    connection: Connection, channel: OpenChannel, method: str, headers: Mapping[str, str], body: bytes | None
) -> None:
    url, origin = urlsplit(channel.secrets["url"]), channel.settings.origin
    proxy = urlsplit(channel.secrets["proxy"]) if "proxy" in channel.secrets else None
    target = f"{url.path}?{url.query}" if url.query else url.path
    headers = {
        **headers,
        **_credentials("Authorization", url),
        "Host": origin.partition("://")[2],
        "User-Agent": f"girginosvm/{__version__}",
        "Connection": "close",
    }
    if token := channel.secrets.get("bearer_token"):
        headers["Authorization"] = f"Bearer {token}"
    if proxy and url.scheme == "http":
        target, headers = origin + target, headers | _credentials("Proxy-Authorization", proxy)
    try:
        with contextlib.closing(http.client.HTTPConnection(*_host_and_port(url))) as client:
            client.sock = connection.open(*_host_and_port(proxy or url))
            if url.scheme == "https":
                if proxy:
                    _open_tunnel(client.sock, proxy, url, connection)
                client.sock = tls_context(channel.settings.ca_cert).wrap_socket(
                    client.sock, server_hostname=url.hostname
                )
            client.request(method, target, body, headers)
            stream = client.sock  # the client gives it up with the answer
            with client.getresponse() as response:
                is_explained = response.status >= 400 and causes.needs_body(channel.settings)
                said = _read_body(response, stream) if is_explained else b""
                cause = causes.of_request(channel.settings, url.query, response.status, said)
                _require_success(response.status, connection.server, cause)
    except http.client.RemoteDisconnected:
        raise SendError(phrase("{server} has closed the connection", server=connection.server)) from None
    except http.client.HTTPException:
        raise SendError(
            phrase("{server} does not speak {protocol}", server=connection.server, protocol="HTTP")
        ) from None


def _read_body(response: http.client.HTTPResponse, stream: socket.socket) -> bytes:
    """Return the beginning of the body, or nothing if it does not come: the status is known already."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        stream.settimeout(_BODY_TIMEOUT_S)
        return response.read(_MAX_BODY_BYTES)
    return b""


def _open_tunnel(stream: socket.socket, proxy: SplitResult, url: SplitResult, connection: Connection) -> None:
    """Ask the proxy for a connection to the server. It resolves the name, and sees nothing but that and the port."""
    host, port = _host_and_port(url)
    server = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    headers = {"Host": server, **_credentials("Proxy-Authorization", proxy)}
    lines = (f"CONNECT {server} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", "")
    stream.sendall("\r\n".join(lines).encode())
    with http.client.HTTPResponse(stream, method="CONNECT") as response:
        response.begin()
        _require_success(response.status, connection.server)
    connection.server = server


def _require_success(status: int, server: str, cause: Message | None = None) -> None:
    reply = f"{status} {http.client.responses.get(status, '')}".strip()
    if status in range(300, 400):
        raise SendError(phrase("{server} has answered {reply}; redirects are not followed", server=server, reply=reply))
    if status not in range(200, 300):
        reason = phrase("{server} has answered {reply}", server=server, reply=reply)
        raise SendError(clauses((reason, cause)) if cause else reason, is_refused=status in _REFUSALS)


def _host_and_port(url: SplitResult) -> tuple[str, int]:
    return url.hostname or "", url.port or _PORTS[url.scheme]


def _credentials(header: str, url: SplitResult) -> dict[str, str]:
    if url.username is None:
        return {}
    credentials = unquote_to_bytes(f"{url.username}:{url.password or ''}")
    return {header: f"Basic {base64.b64encode(credentials).decode()}"}
