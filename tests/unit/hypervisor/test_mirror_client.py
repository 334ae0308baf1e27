"""Where a node may be sent to for images: addresses looked at once and then used, and what settings may name."""

from __future__ import annotations

import contextlib
import ipaddress
import os
import socket
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import HostError, Invalid, SafetyCheckFailed
from girginosvm.core.parsing.text import redact_url
from girginosvm.http.certificates.tls import CertificateStore
from girginosvm.hypervisor.storage.image_store import ImageStore
from girginosvm.hypervisor.storage.mirror_catalogue import find_image
from girginosvm.hypervisor.storage.mirror_client import (
    blocked_reason,
    http_response,
    is_trusted,
    open_regular_file,
    validate_source,
)

ASKED: list[str] = []
# What begins well and never ends: a byte comes now and then, so that no wait for the next one is long.
TRICKLES = {
    "/header": b"HTTP/1.1 200 OK\r\nX: ",
    "/body": b"HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n",
    "/chunk": b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1;",
}


class _Mirror(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        ASKED.append(self.headers["Host"])
        if self.path in TRICKLES:
            self.wfile.write(TRICKLES[self.path])
            with contextlib.suppress(OSError):
                while self.connection.send(b"1"):
                    time.sleep(0.02)
            return
        self.send_response(302 if self.path == "/moved" else 200)
        self.send_header("Location", "http://169.254.169.254/")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"ok")

    def log_message(self, *_: object) -> None:
        """Quiet."""


@pytest.fixture(autouse=True)
def loopback_only(monkeypatch: pytest.MonkeyPatch) -> None:
    """If a check were broken, its test would fail here, before anything is sent to another host."""
    connect = socket.socket.connect

    def checked_connect(self: socket.socket, address: Any) -> None:
        assert address[0] in ("127.0.0.1", "::1"), f"a connection to {address}"
        connect(self, address)

    monkeypatch.setattr(socket.socket, "connect", checked_connect)


@pytest.fixture
def port() -> Iterator[int]:
    server = ThreadingHTTPServer(("127.0.0.1", 0), _Mirror)
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    ASKED.clear()
    yield server.server_port
    server.shutdown()
    server.server_close()
    thread.join()


class Names:
    """A name server that gives each of ``answers`` once, and keeps to the last."""

    def __init__(self, *answers: list[str]) -> None:
        self.answers = list(answers)
        self.asked = 0

    def __call__(self, host: str, port: int) -> list[Any]:
        self.asked += 1
        found = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (address, port)) for address in found]


def test_mirror_name_is_resolved_once(port: int) -> None:
    names = Names(["127.0.0.1"], ["169.254.169.254"])
    url = f"http://mirror.example:{port}/index.json"
    with http_response(url, {}, trusted=(f"http://mirror.example:{port}",), resolve=names) as answer:
        assert answer.read(9) == b"ok"
    assert (names.asked, ASKED) == (1, [f"mirror.example:{port}"])


def test_mirror_with_one_blocked_address_is_refused(port: int) -> None:
    for answers in (["127.0.0.1"], ["192.0.2.1", "127.0.0.1"], ["127.0.0.1", "192.0.2.1"]):
        with pytest.raises(SafetyCheckFailed) as refused:
            http_response(f"http://mirror.example:{port}/", {}, resolve=Names(answers))
        assert refused.value.code == "mirror-address"
    assert ASKED == []


def test_trusted_mirror_may_be_local_but_not_metadata_service(port: int) -> None:
    here = f"http://localhost:{port}"
    with pytest.raises(SafetyCheckFailed):
        http_response(f"{here}/index.json", {})
    with http_response(f"{here}/index.json", {}, trusted=(here,)) as answer:
        assert answer.status == 200
    with pytest.raises(SafetyCheckFailed):
        http_response(f"{here}/index.json", {}, trusted=(here,), resolve=Names(["169.254.169.254"]))


def test_mirror_certificate_is_checked_with_ca_of_the_host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    certificates = CertificateStore(tmp_path)
    certificates.ensure_certificate(["localhost"])
    server = ThreadingHTTPServer(("127.0.0.1", 0), _Mirror)
    server.socket = certificates.server_context().wrap_socket(server.socket, server_side=True)
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    here = f"https://localhost:{server.server_port}"
    try:
        with pytest.raises(HostError, match="CERTIFICATE_VERIFY_FAILED"):
            http_response(here, {}, trusted=(here,), resolve=Names(["127.0.0.1"]))
        monkeypatch.setenv("SSL_CERT_FILE", str(certificates.ca_file))
        with http_response(here, {}, trusted=(here,), resolve=Names(["127.0.0.1"])) as answer:
            assert answer.status == 200
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


def test_mirror_redirect_is_refused(port: int) -> None:
    here = f"http://127.0.0.1:{port}"
    with pytest.raises(HostError) as refused:
        http_response(f"{here}/moved", {}, trusted=(here,))
    assert refused.value.code == "mirror-refused"
    assert len(ASKED) == 1


@pytest.mark.parametrize(
    ("address", "outside", "inside"),
    [
        ("192.0.2.7", True, True),
        ("10.1.2.3", True, True),
        ("2001:db8::1", True, True),
        ("fd00::1", True, True),
        ("127.0.0.1", False, True),
        ("127.9.9.9", False, True),
        ("::1", False, True),
        ("::ffff:127.0.0.1", False, True),
        ("64:ff9b::7f00:1", False, True),
        ("2002:7f00:1::", False, True),
        ("169.254.169.254", False, False),
        ("::ffff:169.254.169.254", False, False),
        ("fe80::1", False, False),
        ("64:ff9b::a9fe:a9fe", False, False),
        ("fd00:ec2::254", False, False),
        ("100.100.100.200", False, False),
        ("0.0.0.0", False, False),
        ("0.1.2.3", False, False),
        ("::", False, False),
        ("224.0.0.1", False, False),
        ("ff02::1", False, False),
    ],
)
def test_blocked_reason_by_address(address: str, outside: bool, inside: bool) -> None:
    there = ipaddress.ip_address(address)
    assert (blocked_reason(there, trusted=False) == "", blocked_reason(there, trusted=True) == "") == (outside, inside)


@pytest.mark.parametrize(
    "source",
    [
        "http://[::1]@b/",
        "http://a:1@b/",
        "http://a@b/",
        "http://a/?x",
        "http://a/#x",
        "http://a/../b",
        "http://a/%2e%2e/b",
        "ftp://a/",
        "file:///etc",
        "images",
        "./images",
        "/srv/../etc",
        "",
        "http://",
        "http:///x",
        "http://a b/",
        "http://a\n/",
        "/srv/\0",
        "http://a/b/..%2Fc",
        "http://a/b/%2E%2e%2fc",
        "http://a/..%5Cc",
        "http://a/b%252F..%252fc",
        "http://a/b/..%3Bx/c",
        "http://a/b%00",
        "http://a/..",
    ],
)
def test_source_with_path_tricks_is_refused(source: str) -> None:
    with pytest.raises(Invalid) as refused:
        validate_source(source)
    assert refused.value.code == "source-invalid"


@pytest.mark.parametrize(
    "source",
    [
        "https://reader:hunter2@mirror.example/images",
        "http://hunter2@a/",
        "https://a/b?token=hunter2",
        "https://reader:hunter2@a/../b",
    ],
)
async def test_source_error_hides_password(source: str) -> None:
    for asked in (lambda: validate_source(source), lambda: find_image(source, "debian", trust_key="", insecure=True)):
        with pytest.raises(Invalid) as refused:
            await asked()  # type: ignore[misc]
        assert "hunter2" not in refused.value.detail


def test_redact_url_removes_secrets() -> None:
    assert redact_url("https://reader:hunter2@m.example:8443/a/b?key=hunter2") == "https://m.example:8443/a/b?..."
    assert redact_url("/srv/a@b") == "/srv/a@b"


@pytest.mark.parametrize("path", TRICKLES)
def test_slow_mirror_times_out(port: int, path: str) -> None:
    here = f"http://127.0.0.1:{port}{path}"

    def whole() -> None:
        with http_response(here, {}, trusted=[here], window_s=0.3) as answer:
            while answer.read(1000):
                pass

    with pytest.raises(HostError) as refused:
        whole()
    assert refused.value.code == "mirror-away"


async def test_directory_mirror_refuses_fifo(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "index.json")
    for strange in ("index.json", "."):
        with pytest.raises(OSError, match="regular"):
            open_regular_file(str(tmp_path / strange))
    with pytest.raises(HostError, match="regular"):
        await find_image(str(tmp_path), "debian", trust_key="", insecure=True)
    with pytest.raises(HostError, match="regular"):
        await ImageStore().ensure(
            str(tmp_path / "index.json"), tmp_path / "a.qcow2", sha256="0" * 64, size_bytes=9, progress=lambda *_: None
        )


def test_trusted_mirror_includes_paths_below(tmp_path: Path) -> None:
    trusted = ("https://mirror.example/images", str(tmp_path / "usb"))
    (tmp_path / "usb" / "new").mkdir(parents=True)
    (tmp_path / "usb2").mkdir()
    (tmp_path / "usb" / "out").symlink_to(tmp_path / "usb2")
    for source in (trusted[0], trusted[0] + "/", trusted[0] + "/el10", trusted[1], f"{trusted[1]}/new"):
        assert is_trusted(validate_source(source), trusted), source
    for source in (
        "https://mirror.example/images2",
        "http://mirror.example/images",
        "https://mirror.example",
        f"{trusted[1]}2",
        f"{trusted[1]}/out",
        "/",
    ):
        assert not is_trusted(validate_source(source), trusted), source
    assert not is_trusted("/anything", ("", ""))
