"""The common part of the imitations of public services: a server with HTTPS on loopback."""

from __future__ import annotations

import contextlib
import json
from email.message import Message
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, urlsplit

from tests.support.alert_receivers import QuietHandler, serve, server_tls


class Request(NamedTuple):
    """What a client has sent."""

    path: str
    query: dict[str, str]
    headers: Message
    body: bytes


class Reply(NamedTuple):
    """A status, a body that is sent as JSON, and the target of a redirect."""

    status: int
    body: Any = None
    location: str = ""


class ImitatedService(contextlib.ExitStack):
    """Has a certificate for ``host``, and gives each request to ``answer``."""

    host = ""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        context, self.ca_cert = server_tls(directory, self.host)
        service = self

        class Handler(QuietHandler):
            def do_POST(self) -> None:
                url, body = urlsplit(self.path), self.rfile.read(int(self.headers.get("Content-Length", 0)))
                reply = service.answer(Request(url.path, dict(parse_qsl(url.query)), self.headers, body))
                content = json.dumps(reply.body).encode()
                self.send_response(reply.status)
                self.send_header("Content-Length", str(len(content)))
                if reply.location:
                    self.send_header("Location", reply.location)
                self.end_headers()
                self.wfile.write(content)

            do_GET = do_POST

        self.port = self.enter_context(serve(Handler, context))

    def answer(self, request: Request) -> Reply:
        """Return what the real service would."""
        raise NotImplementedError
