"""Downloads from image mirrors, and the check of which addresses a mirror may have.

A name is resolved once, all its addresses are checked, and the connection goes to one of them. So a name that resolves
differently the second time (DNS rebinding) has no effect. Redirects are not followed.
"""

from __future__ import annotations

import contextlib
import errno
import http.client
import ipaddress
import os
import re
import socket
import ssl
import stat
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, BinaryIO, Final
from urllib.parse import unquote, urlsplit

from girginosvm.core.errors import HostError, Invalid, SafetyCheckFailed
from girginosvm.core.parsing.text import redact_url
from girginosvm.core.system.host_ca import client_context

_TIMEOUT_S: Final = 30.0
# At least so many bytes have to arrive in this time. Otherwise a very slow mirror would block a thread for ever.
_WINDOW_S: Final = 60.0
_MIN_WINDOW_BYTES: Final = 64 * 1024
# Metadata services of clouds, which hand out credentials to requests from inside. Refused whatever the settings say.
_METADATA_ADDRESSES: Final = (ipaddress.ip_address("fd00:ec2::254"), ipaddress.ip_address("100.100.100.200"))
_URL: Final = re.compile(r"https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~%/-]*)?")

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Resolve = Callable[[str, int], Sequence[Any]]  # returns what socket.getaddrinfo returns


def is_url(source: str) -> bool:
    """Whether ``source`` is downloaded, not read from a directory."""
    return source.startswith(("http://", "https://"))


def validate_source(source: str) -> str:
    """Return ``source`` if it is a plain http(s) URL or an absolute directory. Raises Invalid, whose text contains no
    password."""
    redacted = redact_url(source)
    if redacted != source:
        raise Invalid("source-invalid", f"{redacted}: URLs with a user name, password or query are not supported")
    if _may_leave_directory(source) or not (_URL.fullmatch(source) if is_url(source) else source.startswith("/")):
        raise Invalid("source-invalid", f"{source!r} is neither an http(s) URL nor an absolute path of a directory")
    return source


def _may_leave_directory(source: str) -> bool:
    """Whether the path could leave its directory on some server: by dots, or by a separator written as %2F or %5C. Some
    servers decode a character twice."""
    plain = unquote(source) if is_url(source) else source
    parts = set(re.split(r"[/\\;]", plain))
    hidden = is_url(source) and ("%" in plain or re.search("%(2f|5c|3b|00)", source, re.IGNORECASE))
    return bool({".", ".."} & parts or "\0" in plain or hidden)


def is_trusted(source: str, trusted: Sequence[str]) -> bool:
    """Whether ``source`` is one of ``trusted`` or below one. Directories are compared without symbolic links."""
    for base in filter(None, trusted):
        if is_url(source) != is_url(base):
            continue
        path, parent = (source, base) if is_url(source) else (os.path.realpath(source), os.path.realpath(base))
        if path.rstrip("/") == parent.rstrip("/") or path.startswith(parent.rstrip("/") + "/"):
            return True
    return False


def blocked_reason(address: Address, *, trusted: bool) -> str:
    """Return why a node must not connect to ``address``, or an empty string. ``trusted``: the node's own settings name
    the mirror.

    An IPv4 address inside an IPv6 address (RFC 4291 2.5.5.2, RFC 3056, RFC 6052) counts as the IPv4 address.
    """
    address = embedded_ipv4(address)
    if address in _METADATA_ADDRESSES or address.is_link_local:
        return "a link-local or cloud metadata address"
    if address.is_multicast or address.is_unspecified or address in ipaddress.ip_network("0.0.0.0/8"):
        return "not the address of a single host"
    return "an address of this node itself" if address.is_loopback and not trusted else ""


def embedded_ipv4(address: Address) -> Address:
    """Return the IPv4 address inside an IPv6 address, or else the address itself."""
    if isinstance(address, ipaddress.IPv4Address):
        return address
    if address in ipaddress.ip_network("64:ff9b::/96"):
        return ipaddress.IPv4Address(int(address) & 0xFFFFFFFF)
    return address.ipv4_mapped or address.sixtofour or address


def resolve_safely(host: str, port: int, *, trusted: bool, resolve: Resolve) -> list[Any]:
    """Return all addresses of ``host``. Raises SafetyCheckFailed ``mirror-address`` when one of them is blocked."""
    results = list(resolve(host, port))
    for _, _, _, _, socket_address in results:
        address = ipaddress.ip_address(socket_address[0].partition("%")[0])
        reason = blocked_reason(address, trusted=trusted)
        if reason:
            raise SafetyCheckFailed("mirror-address", f"images cannot be downloaded from {host}: {address} is {reason}")
    return results


def resolve_with_system(host: str, port: int) -> Sequence[Any]:
    """Return the addresses of a host, as the resolver of this node knows them."""
    return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)


def open_regular_file(path: str) -> BinaryIO:
    """Open a file of a directory mirror. Raises OSError for other types, since opening a FIFO would block."""
    handle = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
    if not stat.S_ISREG(os.fstat(handle).st_mode):
        os.close(handle)
        raise OSError(errno.EINVAL, "not a regular file")
    return os.fdopen(handle, "rb")


class StallTimeout:
    """Closes a connection on which less than 64 KiB arrive in ``window_s``. ``expired`` tells this from a normal
    end."""

    def __init__(self, connection: socket.socket, *, window_s: float = _WINDOW_S) -> None:
        self._connection = connection
        self._window_s = window_s
        self._received = 0
        self._started = time.monotonic()
        self.expired = False
        self._start_timer()

    def received(self, count: int) -> None:
        """Count received bytes. A new window starts only after enough of them, since each timer is a thread."""
        self._received += count
        if self._received >= _MIN_WINDOW_BYTES and time.monotonic() - self._started > self._window_s / 4:
            self.stop()
            self._received, self._started = 0, time.monotonic()
            self._start_timer()

    def stop(self) -> None:
        """Stop watching."""
        self._timer.cancel()

    def _start_timer(self) -> None:
        self._timer = threading.Timer(self._window_s, self._close)
        self._timer.daemon = True
        self._timer.start()

    def _close(self) -> None:
        self.expired = True
        with contextlib.suppress(OSError):  # closed meanwhile
            # Not through TLS, whose state belongs to the reading thread.
            socket.socket.shutdown(self._connection, socket.SHUT_RDWR)


class Response:
    """The response of a mirror: its status, and its body by ``read``."""

    def __init__(self, source: str, response: http.client.HTTPResponse, timeout: StallTimeout) -> None:
        self._source = source
        self._response = response
        self._timeout = timeout
        self.status = response.status

    def read(self, max_bytes: int) -> bytes:
        """Return up to ``max_bytes``, nothing at the end. Raises HostError ``mirror-away``."""
        try:
            chunk = self._response.read1(max_bytes)
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise HostError("mirror-away", f"cannot download {self._source}: {self._slow or error}") from error
        self._timeout.received(len(chunk))
        if not chunk and self._timeout.expired:
            raise HostError("mirror-away", f"cannot download {self._source}: {self._slow}")
        return chunk

    def __enter__(self) -> Response:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._timeout.stop()
        self._response.close()

    @property
    def _slow(self) -> str:
        return "the connection is too slow" if self._timeout.expired else ""


class PinnedConnection(http.client.HTTPConnection):
    """Connects to one of the checked addresses only."""

    def __init__(
        self,
        host: str,
        port: int,
        addresses: list[Any],
        context: ssl.SSLContext | None,
        *,
        connect_timeout_s: float = _TIMEOUT_S,
    ) -> None:
        super().__init__(host, port, timeout=_TIMEOUT_S)
        self._connect_timeout_s = connect_timeout_s
        self._addresses = addresses
        self._tls = context

    def connect(self) -> None:
        """Connect to the first address that accepts. The certificate has to be valid for the host name."""
        error: OSError = OSError("the host name has no address")
        for family, kind, protocol, _, address in self._addresses:
            connection = socket.socket(family, kind, protocol)
            connection.settimeout(self._connect_timeout_s)
            try:
                connection.connect(address)
                connection.settimeout(_TIMEOUT_S)
                self.sock = self._tls.wrap_socket(connection, server_hostname=self.host) if self._tls else connection
                return
            except OSError as failure:
                connection.close()
                if not isinstance(error, ssl.SSLCertVerificationError):  # it says more than a missing route
                    error = failure
        raise error


def http_response(
    source: str,
    headers: dict[str, str],
    *,
    trusted: Sequence[str] = (),
    resolve: Resolve = resolve_with_system,
    window_s: float = _WINDOW_S,
) -> Response:
    """GET ``source``. The status is 200, 206, or 416 for a range after the end of the file. Closing the response closes
    the connection.

    Raises HostError ``mirror-away`` or ``mirror-refused``, SafetyCheckFailed ``mirror-address``."""
    url = urlsplit(validate_source(source))
    host, secure = url.hostname or "", url.scheme == "https"
    timeout: StallTimeout | None = None
    try:
        port = url.port or (443 if secure else 80)
        addresses = resolve_safely(host, port, trusted=is_trusted(source, trusted), resolve=resolve)
        context = client_context() if secure else None
        connection = PinnedConnection(host, port, addresses, context)
        connection.connect()
        timeout = StallTimeout(connection.sock, window_s=window_s)
        connection.request("GET", url.path or "/", headers={**headers, "Connection": "close"})
        response = connection.getresponse()
    except (OSError, ValueError, http.client.HTTPException) as error:
        if timeout is not None:
            timeout.stop()
        raise HostError("mirror-away", f"cannot download {source}: {error}") from error
    if response.status not in (200, 206) and not (response.status == 416 and "Range" in headers):
        timeout.stop()
        connection.close()
        raise HostError(
            "mirror-refused", f"cannot download {source}: the mirror answered {response.status} {response.reason[:100]}"
        )
    return Response(source, response, timeout)
