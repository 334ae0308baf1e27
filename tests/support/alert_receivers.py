"""Real receivers of alerts on loopback: an SMTP server, a receiver of webhooks, and an HTTP proxy.

Each is a context manager, and ``fields`` are those of a request that adds a channel to it.
"""

from __future__ import annotations

import base64
import contextlib
import email
import email.policy
import json
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from email.message import EmailMessage
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from tempfile import mkdtemp
from typing import Any, Self

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
from standardwebhooks import Webhook, WebhookVerificationError

from tests.support.certificates import Authority
from tests.support.ports import free_port

SIGNING_SECRET = f"whsec_{base64.b64encode(b'the signing key of the tests....').decode()}"


def server_tls(directory: Path, host: str = "host") -> tuple[ssl.SSLContext, str]:
    """Return a context with a certificate for 127.0.0.1 and ``host``, and the certificate of its new CA."""
    authority = Authority(Path(mkdtemp(dir=directory)), "receivers")
    authority.credentials("server", host=host)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(authority.ca.with_name("server.pem"))
    return context, authority.ca.read_text()


@dataclass(frozen=True)
class Mail:
    """An e-mail that the server has accepted. ``at_s`` is a time of ``time.monotonic``."""

    recipients: list[str]
    raw: bytes
    at_s: float

    @property
    def message(self) -> EmailMessage:
        return email.message_from_bytes(self.raw, policy=email.policy.default)

    @property
    def text(self) -> str:
        return self.message.get_content().replace("\r\n", "\n")


class MailServer:
    """aiosmtpd. With TLS it accepts mail only after a sign-in, by a mechanism that is not ``excluded``."""

    user = "cluster"

    def __init__(
        self,
        directory: Path,
        *,
        tls: str = "starttls",
        password: str = "planted-mail-password",
        host: str = "host",
        excluded: tuple[str, ...] = (),
    ) -> None:
        self.tls, self.password, self.port = tls, password, free_port()
        self.mails: list[Mail] = []
        self.sign_ins = 0
        self.refusals: dict[str, str] = {}  # the reply to a recipient, by its address
        self.data_reply = "250 OK"
        self.sign_in_reply = ""  # refuses every sign-in
        context, self.ca_cert = server_tls(directory, host)
        options: dict[str, Any] = {
            "starttls": {"tls_context": context, "require_starttls": True},
            "implicit": {"ssl_context": context, "auth_require_tls": False},  # it knows only of STARTTLS
            "none": {},
        }[tls]
        self._controller = Controller(
            self,
            "127.0.0.1",
            self.port,
            authenticator=self._sign_in,
            auth_exclude_mechanism=excluded,
            server_hostname="mail",
            ready_timeout=60,
            **options,
        )

    def __enter__(self) -> Self:
        self._controller.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._controller.stop()

    @property
    def fields(self) -> dict[str, Any]:
        sign_in = {"user": self.user, "password": self.password, "ca_cert": self.ca_cert} if self.tls != "none" else {}
        addresses = {"sender": "cluster@example.org", "to": ("ops@example.org", "night@example.org")}
        return {"kind": "email", "host": "127.0.0.1", "port": self.port, "tls": self.tls, **addresses, **sign_in}

    def _sign_in(self, server: Any, session: Any, envelope: Any, mechanism: str, given: Any) -> AuthResult:
        self.sign_ins += 1
        if self.sign_in_reply:
            return AuthResult(success=False, handled=False, message=self.sign_in_reply)
        is_right = (given.login, given.password) == (self.user.encode(), self.password.encode())
        return AuthResult(success=is_right, handled=False, message=None if is_right else f"535 not {given.password!r}")

    async def handle_RCPT(self, server: Any, session: Any, envelope: Any, address: str, options: Any) -> str:
        if self.tls != "none" and not session.authenticated:
            return "530 5.7.0 Authentication required"
        if address not in self.refusals:
            envelope.rcpt_tos.append(address)
        return self.refusals.get(address, "250 OK")

    async def handle_DATA(self, server: Any, session: Any, envelope: Any) -> str:
        if self.data_reply.startswith("250"):
            self.mails.append(Mail(envelope.rcpt_tos, envelope.original_content, time.monotonic()))
        return self.data_reply


@dataclass(frozen=True)
class Call:
    """A request to the receiver. ``is_verified``: by the library of Standard Webhooks."""

    method: str
    path: str
    headers: dict[str, str]  # by names in lower case
    body: bytes
    is_verified: bool
    at_s: float

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class QuietHandler(BaseHTTPRequestHandler):
    """Prints nothing about its requests."""

    def log_message(self, *_: object) -> None:
        pass


@contextlib.contextmanager
def serve(handler: type[BaseHTTPRequestHandler], context: ssl.SSLContext | None = None) -> Iterator[int]:
    """Answer requests on loopback in threads, and yield the port."""
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.handle_error = lambda *_: None  # clients that leave early are part of the tests
        if context:
            server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


class WebhookReceiver(contextlib.ExitStack):
    """Records each request in ``calls``, calls ``before_answer`` with it, and answers with ``status``."""

    def __init__(self, directory: Path, *, tls: bool = True) -> None:
        super().__init__()
        self.calls: list[Call] = []
        self.secret = SIGNING_SECRET
        self.status = 200
        self.before_answer: Callable[[Call], object] = lambda call: None
        context, self.ca_cert = server_tls(directory) if tls else (None, "")
        receiver = self

        class Handler(QuietHandler):
            def do_POST(self) -> None:
                receiver._answer(self)

            do_GET = do_POST

        self.port = self.enter_context(serve(Handler, context))
        self.url = f"http{'s' if tls else ''}://127.0.0.1:{self.port}/hooks/planted-url-token"

    @property
    def fields(self) -> dict[str, Any]:
        trust = {"ca_cert": self.ca_cert} if self.ca_cert else {"insecure": True}
        return {"kind": "webhook", "url": self.url, "signing_secret": self.secret, **trust}

    def notices(self) -> list[dict[str, Any]]:
        """Return the starts and ends in all verified requests."""
        return [notice for call in self.calls if call.is_verified for notice in call.json["data"]["notices"]]

    def _answer(self, request: BaseHTTPRequestHandler) -> None:
        headers = {name.lower(): value for name, value in request.headers.items()}
        body, is_verified = request.rfile.read(int(headers.get("content-length", 0))), True
        try:
            Webhook(self.secret).verify(body, headers, json_parse=False)
        except WebhookVerificationError:
            is_verified = False
        self.calls.append(call := Call(request.command, request.path, headers, body, is_verified, time.monotonic()))
        self.before_answer(call)
        request.send_response(self.status, "words of the receiver")
        request.send_header("Location", "/elsewhere")
        request.end_headers()
        request.wfile.write(b"words of the receiver")


class Proxy(contextlib.ExitStack):
    """An HTTP proxy with a sign-in, which knows CONNECT, and only to loopback. ``tunnels`` has the servers."""

    def __init__(self) -> None:
        super().__init__()
        self.tunnels: list[str] = []
        tunnels, credentials = self.tunnels, f"Basic {base64.b64encode(b'cluster:planted@proxy').decode()}"

        class Handler(QuietHandler):
            def do_CONNECT(self) -> None:
                is_known = self.headers["Proxy-Authorization"] == credentials
                self.send_response(200 if is_known else 407)
                self.end_headers()
                if is_known:
                    tunnels.append(self.path)
                    with socket.create_connection(("127.0.0.1", int(self.path.rpartition(":")[2]))) as server:
                        _relay({self.connection: server, server: self.connection})

        self.url = f"http://cluster:planted%40proxy@127.0.0.1:{self.enter_context(serve(Handler))}"


def _relay(peers: dict[socket.socket, socket.socket]) -> None:
    while True:
        for ready in select.select(list(peers), [], [])[0]:
            if not (data := ready.recv(65536)):
                return
            peers[ready].sendall(data)
