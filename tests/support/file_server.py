"""A web server on this host that offers the files of a directory, as a download site does."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any


class _Handler(SimpleHTTPRequestHandler):
    """``/redirect?URL`` leads to that URL, ``/loop`` to itself, and ``/cut`` ends before its announced size.

    ``/stalled.qcow2`` gets no answer until the client gives up.
    """

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if path in ("/redirect", "/loop"):
            self.send_response(302)
            self.send_header("Location", query or path)
            self.end_headers()
        elif path == "/cut":
            self.send_response(200)
            self.send_header("Content-Length", "4096")
            self.end_headers()
            self.wfile.write(bytes(1024))
        elif path == "/stalled.qcow2":
            self.rfile.read()
        else:
            super().do_GET()

    def log_message(self, *_: Any) -> None:
        pass


@contextmanager
def file_server(directory: Path) -> Iterator[str]:
    """Yield the URL of the server."""
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_Handler, directory=str(directory))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
