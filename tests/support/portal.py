"""Runs a node on a fake host as a center with its tenant portal, as real processes, and sends requests to that."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from tests.support.node_processes import REPO, REQUEST_TIMEOUT_S, LocalApi, Node
from tests.support.ports import free_port


class PortalAnswer(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


def unverified_tls() -> ssl.SSLContext:
    """Return the context of a client that accepts the portal's self-signed certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def send(port: int, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> PortalAnswer:
    """Send one request to the portal on this local port. Raises OSError if it does not listen."""
    connection = http.client.HTTPSConnection("127.0.0.1", port, timeout=REQUEST_TIMEOUT_S, context=unverified_tls())
    with contextlib.closing(connection):
        data, own = (None, {}) if body is None else (json.dumps(body), {"Content-Type": "application/json"})
        connection.request(method, path, data, own | (headers or {}))
        answer = connection.getresponse()
        return PortalAnswer(answer.status, answer.headers, answer.read())


def portal_settings() -> dict[str, str]:
    """Return the variables of a node that can be a center, and has a free port on loopback for its portal."""
    return {
        "GIRGINOSVM_ADDRESS": "127.0.0.1",
        "GIRGINOSVM_RAFT_PORT": str(free_port()),
        "GIRGINOSVM_PORTAL_BIND": "127.0.0.1",
        "GIRGINOSVM_PORTAL_PORT": str(free_port()),
    }


def promote_center(node: LocalApi) -> None:
    """Make the node a center, as soon as it is a member of its cluster."""
    body = {"bind": f"127.0.0.1:{free_port()}", "public_url": "https://center.example.net"}
    node.wait_until(lambda: "code" not in node.call("POST", "/v1/center/promote", body), "the promotion")


def wait_for_portal(node: LocalApi, *states: str) -> Any:
    """Wait until the centers have these states in `portal status`, and return that."""
    return node.wait_for("/v1/portal", lambda status: tuple(each["state"] for each in status["centers"]) == states)


class PortalNode(Node):
    """A node whose portal answers at ``url`` after ``start_portal``."""

    def __init__(self, root: Path, **environment: str) -> None:
        settings = portal_settings() | environment
        self.portal_port = int(settings["GIRGINOSVM_PORTAL_PORT"])
        self._bind = settings["GIRGINOSVM_PORTAL_BIND"]
        self.url = f"https://127.0.0.1:{self.portal_port}"
        self._portal: subprocess.Popen[bytes] | None = None
        super().__init__(root, **settings)

    def start_portal(self) -> None:
        """Promote the node, enable the portal, and start its process as systemd would."""
        promote_center(self)
        self.call("POST", "/v1/portal/enable", {"public_url": self.url})
        self.start_process()

    def start_process(self) -> None:
        """Start the process of a portal that is enabled, and wait until it serves."""
        self.wait_until((self.root / "run/girginosvm/portal/shared/config.json").exists, "the portal's configuration")
        arguments = ["portal", "--serve", "--root", str(self.root), "--child-of", str(os.getpid())]
        with open(self.root / "log", "ab") as log:
            self._portal = subprocess.Popen([sys.executable, "-m", "girginosvm", *arguments], cwd=REPO, stderr=log)
        self.wait_until(self._is_listening, "the portal's port")
        wait_for_portal(self, "serving")

    def _is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex((self._bind, self.portal_port)) == 0

    def send(self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> PortalAnswer:
        """Send one request to the portal."""
        return send(self.portal_port, method, path, body, headers)

    def stop(self) -> None:
        if self._portal is not None:
            self._portal.kill()
            self._portal.wait()
        super().stop()


@contextlib.contextmanager
def run_portal(root: Path, **environment: str) -> Iterator[PortalNode]:
    """Return a node that accepts VMs and serves its portal. All its processes end with the block."""
    node = PortalNode(root, **environment)
    try:
        node.ready().start_portal()
        yield node
    finally:
        node.remove()
