"""A cluster can replace its CA between two requests of a node that joins it."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from girginosvm.core.errors import Problem
from girginosvm.daemon.cluster import join
from girginosvm.daemon.cluster.join_token import encode_token
from girginosvm.features.cluster.membership.requests import RequestJoin
from girginosvm.features.cluster.membership.responses import NodeInventory
from girginosvm.http import client
from girginosvm.http.certificates import tls


def certificate_store(folder):
    folder.mkdir()
    store = tls.CertificateStore(folder)
    store.ensure_certificate(["127.0.0.1"])
    return store


@pytest.mark.parametrize(("announced", "code"), [("new", "cluster-other"), ("old", "node-strange")])
async def test_untrusted_certificate_asks_for_a_new_token_if_the_ca_was_replaced(tmp_path, announced, code):
    stores = {name: certificate_store(tmp_path / name) for name in ("old", "new")}

    class AnnounceCa(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            body = json.dumps({"certificate": stores[announced].ca_file.read_text()}).encode()
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

    old_ca = stores["old"].ca_file.read_text()
    token = encode_token(bytes(16), tls.fingerprint(old_ca.encode()))
    admission = RequestJoin(token=token, member="m2", name="n2", address="", api="", brought=NodeInventory())
    with HTTPServer(("127.0.0.1", 0), AnnounceCa) as server:
        server.socket = stores["new"].server_context().wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        try:
            with pytest.raises(Problem) as refused:
                await join._request_admission(url, admission, client.pinned_context(old_ca))
        finally:
            server.shutdown()
    assert refused.value.code == code
