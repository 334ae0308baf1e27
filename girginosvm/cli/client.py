"""HTTP client for the agent: over its Unix socket, or over TLS. Uses only the standard library."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import socket
import stat
import sys
import time
from collections.abc import Callable, Iterator
from typing import IO, Any, Final, cast
from urllib.parse import quote, urlencode, urlsplit

from girginosvm.cli.errors import CliError, error_from_response
from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.parsing import text

_DEFAULT_PORT: Final = 1996
_MAX_TRIES: Final = 4
REQUEST_TIMEOUT_S: Final = 60.0
_UPLOAD_BLOCK_BYTES: Final = 64 * 1024  # a slow pipe fills it before the node gives up
_UPLOAD_TIMEOUT_S: Final = 3600.0
# While the first request with the same key still runs, its result is requested this often.
_MAX_IN_FLIGHT_POLLS: Final = 30
_IN_FLIGHT_POLL_S: Final = 2.0
_EARLY_RESPONSE_TIMEOUT_S: Final = 5.0
_MAX_PROBLEM_BYTES: Final = 64 * 1024


def open_upload(path: str) -> contextlib.AbstractContextManager[IO[bytes]]:
    """Open the file to upload; ``-`` is standard input. A URL is fetched by this process, not by the node."""
    if path.startswith(("https://", "http://")):
        from girginosvm.cli.download import Download  # rarely needed

        return contextlib.closing(cast("IO[bytes]", Download(path)))
    return contextlib.nullcontext(sys.stdin.buffer) if path == "-" else open(os.path.expanduser(path), "rb")


class Response:
    """A successful response. ``value`` is the decoded JSON body, or None."""

    def __init__(self, status: int, headers: dict[str, str], value: Any) -> None:
        self.status = status
        self.headers = headers
        self.value = value


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


class Client:
    """Sends requests to one agent: to ``url``, or without one to the Unix socket, where root needs no token.

    With ``ca``, only that CA is trusted. Without it, the system's CAs are, and ``own_ca``, the CA of the local node.
    """

    def __init__(
        self,
        socket_path: str,
        *,
        url: str = "",
        token: str = "",
        ca: str = "",
        own_ca: str = "",
        timeout_s: float = REQUEST_TIMEOUT_S,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._socket_path = socket_path
        self._url = re.sub(r"//.*@", "//", url.rstrip("/"))  # a password in the URL is neither used nor shown
        self._token = token
        self._ca = os.path.expanduser(ca)
        self._own_ca = own_ca
        self._timeout_s = timeout_s
        self._sleep = sleep
        # Whether the last answer came from a node that gets no changes from the cluster.
        self.is_outdated = False

    @property
    def address(self) -> str:
        """The URL or socket path, for messages."""
        return self._url or self._socket_path

    @property
    def has_token(self) -> bool:
        """Whether requests are sent for a user or an API token."""
        return bool(self._token)

    def get(self, path: str, query: dict[str, Any] | None = None) -> Response:
        """Send a GET request. It is repeated if the connection breaks."""
        return self._request("GET", with_query(path, query or {}), None, {})

    def answers_as_node(self) -> bool:
        """Return whether the server refuses a request without a token in the way of a node. The token is not sent."""
        try:
            connection, response = self._open("GET", "/v1/health", None, {}, timeout=self._timeout_s, has_token=False)
            with contextlib.closing(connection):
                body = _decode(response.read(_MAX_PROBLEM_BYTES))
        except OSError, http.client.HTTPException:
            return False
        except CliError as error:
            if error.code != "connection-lost":  # that is what a server of another protocol does
                raise
            return False
        return isinstance(body, dict) and {"code", "family"} <= body.keys()

    def send(
        self, method: str, path: str, body: dict[str, Any], key: str, reason: str = "", *, wait_s: int = 0
    ) -> Response:
        """Send a request that changes something.

        With an idempotency key, it is repeated while its outcome is unknown. Without a key, it is sent once. If the
        request starts an operation that ends within ``wait_s``, the response is that operation (RFC 7240 4.3), and has
        a Content-Location.
        """
        headers = _write_headers(key, reason) | ({"Prefer": f"wait={wait_s}"} if wait_s else {})
        return self._request(method, path, body, headers, max_tries=_MAX_TRIES if key else 1)

    def stream(self, path: str, query: dict[str, Any]) -> Iterator[bytes]:
        """Yield the body of a long or endless response as it arrives, without a timeout."""
        connection, response = self._open("GET", with_query(path, query), None, {}, timeout=None)
        try:
            if response.status >= 400:
                raise error_from_response(response.status, _decode(response.read()))
            while chunk := response.read1(65536):
                yield chunk
            if response.length:  # less than its Content-Length
                raise http.client.IncompleteRead(b"", response.length)
        except (OSError, http.client.HTTPException) as error:
            raise _connection_lost(error) from error
        finally:
            connection.close()

    def endpoint(self) -> tuple[str, Any, str]:
        """Return what a WebSocket needs: the origin, the TLS context that the agent accepts, and the Unix socket."""
        if not self._url:
            return "ws://localhost", None, self._socket_path
        with contextlib.closing(self._connect(self._timeout_s)) as connection:
            host = f"[{connection.host}]" if ":" in connection.host else connection.host
            return f"wss://{host}:{connection.port}", cast("Any", connection.sock).context, ""

    def upload(self, method: str, path: str, file: IO[bytes], key: str, reason: str = "") -> Response:
        """Send a file as the body, from its current position. It is not repeated.

        A pipe has no length and is sent in chunks (RFC 9112 7.1).
        """
        headers = {**_write_headers(key, reason), "Content-Type": "application/octet-stream"}
        status = os.fstat(file.fileno())
        if stat.S_ISREG(status.st_mode):
            headers["Content-Length"] = str(status.st_size - file.tell())
        return _read_response(*self._open(method, path, file, headers, timeout=_UPLOAD_TIMEOUT_S))

    def _request(
        self,
        method: str,
        path: str,
        body: dict[str, Any] | None,
        headers: dict[str, str],
        *,
        max_tries: int = _MAX_TRIES,
    ) -> Response:
        data = None if body is None else json.dumps(body).encode()
        headers = headers if data is None else {**headers, "Content-Type": "application/json"}
        tries, polls = 0, 0
        while True:
            try:
                response = _read_response(*self._open(method, path, data, headers, timeout=self._timeout_s))
                self.is_outdated = "x-outdated" in response.headers
                return response
            except CliError as error:
                if error.code == "request-in-flight" and polls < _MAX_IN_FLIGHT_POLLS:
                    polls += 1
                    self._sleep(_IN_FLIGHT_POLL_S)
                    continue
                tries += 1
                if error.family != "Unknown" or tries >= max_tries:
                    raise
            self._sleep(retry_delay_s(tries, first_s=0.5))

    def _open(
        self,
        method: str,
        path: str,
        data: Any,
        headers: dict[str, str],
        *,
        timeout: float | None,
        has_token: bool = True,
    ) -> tuple[http.client.HTTPConnection, http.client.HTTPResponse]:
        connection = self._connect(timeout)
        connection.blocksize = _UPLOAD_BLOCK_BYTES
        headers = {"Accept": "application/json", "User-Agent": "girginosvm", **headers}
        if self._token and has_token:
            headers["Authorization"] = f"Bearer {self._token}"
        try:
            _send(connection, method, path, data, headers)
            return connection, connection.getresponse()
        except (OSError, http.client.HTTPException) as error:
            connection.close()
            raise _connection_lost(error) from error

    def _connect(self, timeout: float | None) -> http.client.HTTPConnection:
        """Connect to the agent.

        Centers may show users a certificate of a public CA. Nodes always get one of the cluster's CA, so a client that
        trusts only that one connects like a node.
        """
        connection = self._create_connection(timeout)
        try:
            connection.connect()
            return connection
        except OSError as error:
            if "CERTIFICATE_VERIFY_FAILED" in str(error):
                with contextlib.suppress(OSError):
                    connection = self._create_connection(timeout, as_node=True)
                    connection.connect()
                    return connection
            raise self._unreachable(error) from error
        except UnicodeError:  # not a valid DNS name: an empty label, or one of more than 63 characters
            raise self._invalid_url() from None

    def _create_connection(self, timeout: float | None, *, as_node: bool = False) -> http.client.HTTPConnection:
        if not self._url:
            return _UnixConnection(self._socket_path, timeout or 1e6)
        try:
            parts = urlsplit(self._url)
            host, port = parts.hostname, parts.port or _DEFAULT_PORT
            if host and not host.isascii():
                from girginosvm.core.parsing.domain_names import ascii_domain  # rarely needed

                host = ascii_domain(host)
        except ValueError:  # a port above 65535, an unclosed bracket, or a name that could lead to another domain
            raise self._invalid_url() from None
        if not host or parts.scheme not in ("https", "http"):
            raise self._invalid_url()
        if parts.scheme == "http":
            detail = f"{self._url}: nodes accept TLS connections only, and the token must not be sent unencrypted"
            raise CliError("Unsafe", "url-not-encrypted", detail, hint=f"use https: --url https{self._url[4:]}")

        from girginosvm.core.system.host_ca import client_context

        ca_file: str | None = self._ca or None
        try:
            if self._ca:
                context = client_context(cadata=_read_certificates(self._ca))
            else:
                context = client_context()
                if self._own_ca and os.path.exists(self._own_ca):
                    ca_file = self._own_ca
                    context.load_verify_locations(ca_file)
        except (OSError, ValueError) as error:  # SSLError is an OSError
            raise CliError("Invalid", "ca-unreadable", f"cannot read the CA file {ca_file}: {error}") from error
        if as_node:
            from girginosvm.http.certificates import client_hello  # rarely needed

            context.set_alpn_protocols([client_hello.NODE_PROTOCOL, client_hello.HTTP_PROTOCOL])
        return http.client.HTTPSConnection(host, port, timeout=timeout, context=context)

    def _invalid_url(self) -> CliError:
        return CliError("Invalid", "url-invalid", f"invalid URL {self._url!r}", hint="example: --url https://node:1996")

    def _unreachable(self, error: OSError) -> CliError:
        if isinstance(error, PermissionError):
            return CliError(
                "Forbidden",
                "socket-forbidden",
                f"cannot open {self.address}: {error.strerror}",
                hint="run the command as root (sudo)",
            )
        if "CERTIFICATE_VERIFY_FAILED" in str(error):
            hint = "specify the cluster's CA certificate: --ca FILE or GIRGINOSVM_API_CA"
            if "mismatch" in str(error):  # the CA is trusted, but the certificate is for another name
                hint = "use a name or address of the node; to see them: girginosvm node show NODE (on a node)"
            return CliError("Unauthenticated", "certificate-untrusted", f"{self.address}: {error}", hint=hint)
        from girginosvm.core.system import start_failure  # imports pathlib, needed only here

        detail = f"no agent answers at {self.address}: {error.strerror or error}"
        hint = (
            "to check the service: systemctl status girginosvm; if it was started with --root DIR, add the same option"
        )
        if self._url:
            hint = "check the address and port"
        elif failure := start_failure.load(os.path.dirname(self._socket_path)):
            detail, hint = f"{detail}; {failure.text}", failure.hint or f"girginosvm explain {failure.code}"
        return CliError("Busy", "agent-unreachable", detail, hint=hint)


def _read_certificates(file: str) -> str:
    """Return the certificates of a file in PEM, without comments and byte-order mark, which OpenSSL does not accept."""
    content = text.read_text(file, text.decode_key_file)
    if "CERTIFICATE-----" not in content:
        from girginosvm.core.parsing.pem import to_pem  # slow to import

        content = to_pem(content)
    certificates = re.findall(
        r"-----BEGIN [^\n]*CERTIFICATE-----.*?-----END [^\n]*CERTIFICATE-----", content, re.DOTALL
    )
    if not certificates:
        raise ValueError("it contains no certificate")
    return "\n".join(certificates)


def _send(connection: http.client.HTTPConnection, method: str, path: str, data: Any, headers: dict[str, str]) -> None:
    """Send a request.

    A server that refuses a request does not read the rest of its body, so sending fails. Its response, with the reason,
    can still be read then.
    """
    try:
        connection.request(method, path, body=data, headers=headers)
    except OSError as error:
        if isinstance(error, TimeoutError) or connection.sock is None:
            raise
        connection.sock.settimeout(_EARLY_RESPONSE_TIMEOUT_S)


def _read_response(connection: http.client.HTTPConnection, response: http.client.HTTPResponse) -> Response:
    try:
        value = _decode(response.read())
    except (OSError, http.client.HTTPException) as error:
        raise _connection_lost(error) from error
    finally:
        connection.close()
    if response.status >= 400:
        raise error_from_response(response.status, value)
    return Response(response.status, {name.lower(): value for name, value in response.getheaders()}, value)


def _connection_lost(error: Exception) -> CliError:
    reason = str(error) or type(error).__name__
    return CliError("Unknown", "connection-lost", f"connection lost before the server replied: {reason}")


def _decode(data: bytes) -> Any:
    try:
        return json.loads(data) if data else None
    except ValueError:
        return None


def with_query(path: str, query: dict[str, Any]) -> str:
    """Append a query string: ``path?a=1&b=true``. A list becomes repeated parameters, and None is left out."""
    pairs: list[tuple[str, str]] = []
    for name, values in query.items():
        for value in values if isinstance(values, (list, tuple)) else [values]:
            if value is not None:
                pairs.append((name, str(value).lower() if isinstance(value, bool) else str(value)))
    return f"{path}?{urlencode(pairs, quote_via=quote)}" if pairs else path


def _write_headers(key: str, reason: str) -> dict[str, str]:
    if not key.isascii() or not key.isprintable() or len(key) > 200:
        raise CliError("Invalid", "", "invalid value for --idempotency-key: use up to 200 printable ASCII characters")
    if not reason.isprintable() or len(reason) > 200:
        raise CliError("Invalid", "", "invalid value for --why: use up to 200 printable characters without line breaks")
    headers = {"Idempotency-Key": key} if key else {}
    if reason:
        headers["X-Why"] = reason if reason.isascii() else quote(reason)
    return headers


def new_idempotency_key() -> str:
    """Return a random UUID (RFC 9562 5.4). Importing the uuid module would be slower."""
    data = bytearray(os.urandom(16))
    data[6] = data[6] & 0x0F | 0x40
    data[8] = data[8] & 0x3F | 0x80
    digits = data.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"
