"""Tests attacks on a join: a server that poses as the cluster, and a caller with a used join token.

The server must not receive the token, the caller must not receive keys, and the node must not change.
"""

from __future__ import annotations

import http.client
import http.server
import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from girginosvm.http.certificates.tls import CertificateStore, create_csr, new_key
from tests.support.node_cluster import StartNode, create_join_token, is_member, membership
from tests.support.node_processes import Node

AUTHORITY_PATH = "/v1/membership/authority"


class ImpostorServer:
    """A local HTTPS server with its own CA that answers every request with ``response`` and records the paths."""

    def __init__(self, folder: Path) -> None:
        CertificateStore(folder).ensure_certificate(["127.0.0.1"])
        self.authority = (folder / "ca.crt").read_text()
        self.requested_paths: list[str] = []
        self.response = b"{}"
        server = self

        class RequestHandler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                server.requested_paths.append(self.path)
                self.rfile.read(int(self.headers.get("Content-Length", "0")))
                self.send_response(200)
                self.send_header("Content-Length", str(len(server.response)))
                self.end_headers()
                self.wfile.write(server.response)

            do_POST = do_GET

            def log_message(self, *_: Any) -> None:  # type: ignore[override]
                """Write no log."""

        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "server.pem")
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), RequestHandler)
        self.server.socket = context.wrap_socket(self.server.socket, server_side=True)
        self.url = f"https://127.0.0.1:{self.server.server_address[1]}"


@contextmanager
def run_impostor(folder: Path) -> Iterator[ImpostorServer]:
    impostor = ImpostorServer(folder)
    thread = threading.Thread(target=impostor.server.serve_forever, args=(0.1,), daemon=True)
    thread.start()
    try:
        yield impostor
    finally:
        impostor.server.shutdown()
        impostor.server.server_close()


def join(node: Node, center: str, secret: str) -> tuple[int, Any]:
    return node.request("POST", "/v1/membership/join", {"center": center, "token": secret})


def test_join_refuses_certificate_of_other_ca(start_node: StartNode, tmp_path: Path) -> None:
    """The CA certificate of the cluster is public, so a server that sends it is not necessarily a member."""
    first, second = start_node("n1").ready(), start_node("n2").ready()
    cluster = membership(second)["cluster"]
    cluster_ca = (first.root / "var/lib/girginosvm/pki/ca.crt").read_text()
    with run_impostor(tmp_path / "impostor") as impostor:
        impostor.response = json.dumps({"certificate": cluster_ca + impostor.authority}).encode()
        status, answer = join(second, impostor.url, create_join_token(first))
    assert impostor.requested_paths == [AUTHORITY_PATH] * 2  # it asks if the CA was replaced; the token was not sent
    assert (status, answer["code"]) == (502, "node-strange")
    assert "is not trusted" in answer["detail"]
    assert membership(second)["cluster"] == cluster


@pytest.mark.parametrize("host", ["..", "a" * 64 + ".example"])
def test_join_refuses_invalid_host_name(start_node: StartNode, host: str) -> None:
    first = start_node("n1").ready()
    status, answer = join(first, f"https://{host}:1997", create_join_token(first))
    assert (status, answer["code"]) == (422, "url-invalid")


def test_used_join_token_reveals_no_keys(start_node: StartNode) -> None:
    """The id of the node that used the token does not help either: every user with read access can see it."""
    first, second = start_node("n1").ready(), start_node("n2").ready()
    secret = create_join_token(first)
    assert join(second, f"https://127.0.0.1:{first.port}", secret)[0] == 202
    first.wait_until(lambda: is_member(first, "n2"), "n2 to join")
    (member,) = [member["id"] for member in membership(first)["members"] if member["name"] == "n2"]
    body = {
        "token": secret,
        "member": member,
        "name": "n9",
        "address": "127.0.0.1:9",
        "api": "127.0.0.1:9",
        "request": create_csr(new_key()).decode(),
    }
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", first.port, context=context, timeout=20)
    connection.request("POST", "/v1/membership/admit", json.dumps(body), {"Content-Type": "application/json"})
    response = connection.getresponse()
    answer = json.loads(response.read())
    connection.close()
    assert (response.status, answer["code"]) == (401, "join-token")
    assert "PRIVATE KEY" not in json.dumps(answer)
