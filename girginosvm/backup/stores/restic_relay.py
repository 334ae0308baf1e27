"""Passes the requests of restic on to a REST server, or to rclone where only a few connections are allowed.

restic cannot keep such a limit by itself: it needs two connections for a prune and a further one for its locks, and it
runs for hours, in which rclone is stopped whenever another worker has its turn. Requests and answers are held in
memory as a whole, so that no connection waits for restic.
"""

from __future__ import annotations

import hmac
import secrets
import threading
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Final

from girginosvm.backup.stores.files import TransferError
from girginosvm.backup.stores.rclone import Answer, authorization

_REQUEST_HEADERS: Final = ("Accept", "Content-Type", "Range")
_ANSWER_HEADERS: Final = ("Content-Type", "Content-Range")
_STOP_S: Final = 0.1


class ResticRelay(ThreadingHTTPServer):
    """Listens on loopback with a one-time password. ``forward`` takes method, target, body and headers."""

    request_queue_size = 32

    def __init__(self, forward: Callable[[str, str, bytes, dict[str, str]], Answer]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.forward = forward
        self.password = secrets.token_urlsafe(32)
        threading.Thread(target=self.serve_forever, args=(_STOP_S,), name="restic-relay", daemon=True).start()

    def server_bind(self) -> None:
        """Bind without the look-up of the host's name, which the base class waits for."""
        self.socket.bind(self.server_address)
        self.server_port = self.socket.getsockname()[1]

    def handle_error(self, request: Any, client_address: Any) -> None:
        """Log nothing: restic drops connections when it is interrupted, and reports other failures itself."""

    def stop(self) -> None:
        """Take no further connections."""
        self.shutdown()
        self.server_close()


class _Handler(BaseHTTPRequestHandler):
    server: ResticRelay

    def do_GET(self) -> None:
        status, headers, body = self._answer()
        self.send_response(status)
        for name in filter(headers.__contains__, _ANSWER_HEADERS):
            self.send_header(name, headers[name])
        is_head = self.command == "HEAD"
        self.send_header("Content-Length", headers.get("Content-Length", "0") if is_head else str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_HEAD = do_POST = do_DELETE = do_GET

    def log_message(self, *_: Any) -> None:
        """Log nothing."""

    def _answer(self) -> Answer:
        given = self.headers.get("Authorization", "").encode(errors="replace")
        if not hmac.compare_digest(given, authorization(self.server.password).encode()):
            return Answer(HTTPStatus.UNAUTHORIZED, {}, b"")
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) != length or "Transfer-Encoding" in self.headers:  # a part must not be stored as the file
            return Answer(HTTPStatus.BAD_REQUEST, {}, b"")
        headers = {name: self.headers[name] for name in _REQUEST_HEADERS if name in self.headers}
        try:
            return self.server.forward(self.command, self.path, body, headers)
        except TransferError:
            return Answer(HTTPStatus.BAD_GATEWAY, {}, b"")
