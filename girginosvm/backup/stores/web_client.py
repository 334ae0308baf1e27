"""Sends requests to the server of a destination, where rclone cannot do that."""

from __future__ import annotations

import contextlib
import functools
import http.client
import ssl
from collections.abc import Iterable, Iterator
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from girginosvm.backup.stores.files import TransferError
from girginosvm.backup.stores.rclone_server import resolve_server
from girginosvm.core.system.host_ca import client_context
from girginosvm.core.texts.phrases import phrase

_CONNECT_TIMEOUT_S: Final = 15
_TIMEOUT_S: Final = 120
_UNKNOWN_ISSUER: Final = (18, 19, 20, 21)  # OpenSSL's codes for a certificate that no trusted CA has signed
_NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE")  # what its versions make of an answer in plain text


class WebClient:
    """Opens a connection for each request, and follows no redirection. It can be used by several threads.

    ``host`` is the value of the header of that name, and ``path`` the encoded path of the address.
    """

    def __init__(self, url: str, ca_cert: str) -> None:
        self._address = urlsplit(url)
        self._ca_cert = ca_cert
        self.host = self._address.netloc
        self.path = quote(unquote(self._address.path)).rstrip("/")

    @contextlib.contextmanager
    def request(
        self, method: str, target: str, headers: dict[str, str], body: bytes | Iterable[bytes] | None = None
    ) -> Iterator[http.client.HTTPResponse]:
        """Yield the answer to a request for a target below the address. Raises TransferError if there is none."""
        try:
            with contextlib.closing(self._connect()) as connection:
                # A server that refuses a request may close the connection before it has read the body.
                with contextlib.suppress(BrokenPipeError, ConnectionResetError, ssl.SSLEOFError):
                    connection.request(method, f"{self.path}{target}", body, {"Host": self.host, **headers})
                with connection.getresponse() as response:
                    yield response
        except ssl.SSLCertVerificationError as error:
            is_unknown = error.verify_code in _UNKNOWN_ISSUER
            hint = phrase("name the certificate of its CA with --ca-cert") if is_unknown else ""
            raise TransferError(f"{self.host}: {error.verify_message}", is_permanent=True, hint=hint) from error
        except OSError as error:
            if isinstance(error, ssl.SSLError) and error.reason in _NOT_TLS:
                hint = phrase("check the port; a server without TLS needs an endpoint with http://, and --insecure")
                reason = phrase("{host} does not answer with TLS", host=self.host)
                raise TransferError(reason, is_permanent=True, hint=hint) from error
            raise TransferError(f"{self.host}: {error.strerror or error}") from error
        except http.client.HTTPException as error:  # its text could be anything that the server has sent
            raise TransferError(f"{self.host}: {type(error).__name__}") from error

    @functools.cached_property
    def _server(self) -> str:
        host = self._address.hostname or ""
        resolve_server(host)
        return host

    @functools.cached_property
    def _tls(self) -> ssl.SSLContext:
        context = client_context()
        if self._ca_cert:
            context.load_verify_locations(cadata=self._ca_cert)
        return context

    def _connect(self) -> http.client.HTTPConnection:
        host, port = self._server, self._address.port
        if self._address.scheme == "http":
            connection = http.client.HTTPConnection(host, port or 80, timeout=_CONNECT_TIMEOUT_S)
        else:
            connection = http.client.HTTPSConnection(host, port or 443, timeout=_CONNECT_TIMEOUT_S, context=self._tls)
        connection.connect()
        connection.sock.settimeout(_TIMEOUT_S)
        return connection
