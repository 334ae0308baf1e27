"""The ACME client with a real server."""

from __future__ import annotations

import http.server
import json
import ssl
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.system.public_certificate import read_certificate
from girginosvm.features.access.center.acme_client import AcmeClient, Challenge, create_key
from tests.support.pebble import Pebble
from tests.support.public_ca import PublicCa


@pytest.fixture(scope="module")
def pebble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pebble]:
    # No authorization is used again, so that each order has its challenges.
    with Pebble(tmp_path_factory.mktemp("acme") / "pebble", PEBBLE_AUTHZREUSE="0", PEBBLE_WFE_NONCEREJECT="30") as ca:
        yield ca


@pytest.fixture(autouse=True)
def trust_pebble(pebble: Pebble, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(pebble.api_ca))


def serve_challenges(port: int, challenges: list[Challenge]) -> http.server.HTTPServer:
    answers = {f"/.well-known/acme-challenge/{challenge.token}": challenge.answer for challenge in challenges}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200 if self.path in answers else 404)
            self.end_headers()
            self.wfile.write(answers.get(self.path, "").encode())

        def log_message(self, *_: object) -> None:
            """Log nothing."""

    server = http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def wait_until_verified(client: AcmeClient) -> None:
    end = time.monotonic() + 30
    while not client.is_verified():
        assert time.monotonic() < end
        time.sleep(0.05)


def test_certificate_is_ordered_twice_with_one_account(pebble: Pebble) -> None:
    account_key = create_key()
    certificate_keys = set()
    for _ in range(2):
        client = AcmeClient(pebble.url, account_key, "ops@example.net")
        challenges = client.begin_order(["a.example.net", "b.example.net"])
        server = serve_challenges(pebble.http_port, challenges)
        client.answer_challenges()
        wait_until_verified(client)
        server.shutdown()
        server.server_close()
        client.finalize()
        while not (chain := client.fetch_certificate()):
            pass
        certificate = read_certificate(chain, client.certificate_key, now_ms=time.time_ns() // 1_000_000 + 1000)
        assert set(certificate.names) == {"a.example.net", "b.example.net"}
        certificate_keys.add(client.certificate_key)
    assert len(certificate_keys) == 2


def test_unreachable_center_is_reported(pebble: Pebble) -> None:
    client = AcmeClient(pebble.url, create_key(), "")
    assert len(client.begin_order(["a.example.net"])) == 1
    client.answer_challenges()
    with pytest.raises(HostError) as caught:
        wait_until_verified(client)
    assert caught.value.code == "acme-challenge"
    assert "a.example.net" in caught.value.detail
    assert "connection refused" in caught.value.detail


def test_ca_without_tls_or_acme_is_reported(pebble: Pebble, monkeypatch: pytest.MonkeyPatch) -> None:
    for url, reason in (
        ("https://127.0.0.1:9/dir", "Connection refused"),
        (pebble.url.replace("/dir", "/other"), "does not answer like an ACME server"),
        (pebble.url.replace("https", "http"), "No connection adapters"),
    ):
        with pytest.raises(HostError) as caught:
            AcmeClient(url, create_key(), "").begin_order(["a.example.net"])
        assert caught.value.code == "acme-unreachable"
        assert reason in caught.value.detail
    monkeypatch.delenv("SSL_CERT_FILE")
    with pytest.raises(HostError) as caught:
        AcmeClient(pebble.url, create_key(), "").begin_order(["a.example.net"])
    assert "certificate verify failed" in caught.value.detail


def test_refused_account_is_reported(pebble: Pebble) -> None:
    with pytest.raises(HostError) as caught:
        AcmeClient(pebble.url, create_key(), "nobody").begin_order(["a.example.net"])
    assert caught.value.code == "acme-refused"


def test_ca_with_external_account_binding(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The binding is needed once, when the account is created."""
    key = "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W"
    config = {"externalAccountBindingRequired": True, "externalAccountMACKeys": {"kid-1": key}}
    with Pebble(tmp_path / "pebble", config=config) as pebble:
        monkeypatch.setenv("SSL_CERT_FILE", str(pebble.api_ca))
        account_key = create_key()
        with pytest.raises(HostError) as caught:
            AcmeClient(pebble.url, account_key, "").create_account()
        assert caught.value.code == "acme-refused"
        AcmeClient(pebble.url, account_key, "").create_account("kid-1", key)
        assert len(AcmeClient(pebble.url, account_key, "").begin_order(["a.example.net"])) == 1


def test_limit_of_the_ca_is_respected(pebble: Pebble, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Pebble has no limits, so this server answers like Let's Encrypt."""
    root, chain, key = PublicCa().write_files(tmp_path, "localhost")
    monkeypatch.setenv("SSL_CERT_FILE", str(root))
    too_many = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many certificates already issued"}

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_HEAD(self) -> None:
            self.answer(200, None)

        def do_GET(self) -> None:
            url = f"https://localhost:{self.server.server_address[1]}"
            self.answer(200, {name: f"{url}/{name}" for name in ("newNonce", "newAccount", "newOrder")})

        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            if self.path == "/newOrder":
                self.answer(429, too_many, {"Retry-After": "7200"})
            else:
                self.answer(201, {"status": "valid"}, {"Location": "https://localhost/account"})

        def answer(self, status: int, body: object, headers: dict[str, str] | None = None) -> None:
            data = b"" if body is None else json.dumps(body).encode()
            self.send_response(status)
            for name, value in {"Replay-Nonce": "bm9uY2U", "Content-Length": str(len(data)), **(headers or {})}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, *_: object) -> None:
            """Log nothing."""

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(chain, key)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    try:
        with pytest.raises(HostError) as caught:
            AcmeClient(f"https://localhost:{server.server_address[1]}/", create_key(), "").begin_order(
                ["a.example.net"]
            )
    finally:
        server.shutdown()
        server.server_close()
    assert caught.value.code == "acme-limit"
    assert "too many certificates already issued" in caught.value.detail
    assert 7100 < caught.value.retry_after_s <= 7200
