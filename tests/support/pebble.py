"""Runs Pebble, the ACME test server of Let's Encrypt, with a DNS server for it. Both listen on loopback only."""

from __future__ import annotations

import json
import os
import socket
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path
from typing import Any, Self

from tests.support.ports import free_port
from tests.support.public_ca import PublicCa


class Pebble:
    """An ACME server with files in ``directory``. ``environment`` and ``config`` are Pebble's own settings.

    All names lead to 127.0.0.1 until ``set_address`` changes that. The challenge HTTP-01 is read at ``http_port``.
    """

    def __init__(self, directory: Path, *, config: dict[str, Any] | None = None, **environment: str) -> None:
        directory.mkdir()
        root, chain, key = PublicCa("Pebble API").write_files(directory, "localhost")
        self.http_port = free_port()
        self._port, self._management_port, self._dns_port, self._dns_management_port = (free_port() for _ in range(4))
        settings = {
            "listenAddress": f"127.0.0.1:{self._port}",
            "managementListenAddress": f"127.0.0.1:{self._management_port}",
            "certificate": str(chain),
            "privateKey": str(key),
            "httpPort": self.http_port,
            "tlsPort": free_port(),
            **(config or {}),
        }
        (directory / "config.json").write_text(json.dumps({"pebble": settings}))
        self.url = f"https://localhost:{self._port}/dir"
        self.api_ca = root
        self.log = directory / "log"
        unused = ("-http01", "", "-https01", "", "-tlsalpn01", "")
        addresses = ("-dns01", f"127.0.0.1:{self._dns_port}", "-management", f"127.0.0.1:{self._dns_management_port}")
        self._commands = (
            ("pebble-challtestsrv", "-defaultIPv6", "", *unused, *addresses),
            ("pebble", "-config", str(directory / "config.json"), "-dnsserver", f"127.0.0.1:{self._dns_port}"),
        )
        self._environment = {**os.environ, "PEBBLE_VA_NOSLEEP": "1", **environment}
        self._processes: list[subprocess.Popen[bytes]] = []

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        """Start both servers and wait until they accept connections."""
        with open(self.log, "ab") as log:
            self._processes = [
                subprocess.Popen(command, env=self._environment, stdout=log, stderr=log) for command in self._commands
            ]
        end = time.monotonic() + 20
        for port in (self._dns_management_port, self._port, self._management_port):
            while True:
                try:
                    socket.create_connection(("127.0.0.1", port), 1).close()
                    break
                except OSError:
                    assert time.monotonic() < end, self.log.read_text()[-2000:]
                    time.sleep(0.02)

    def stop(self) -> None:
        """End both servers. Pebble forgets its accounts and certificates."""
        for process in self._processes:
            process.terminate()
            process.wait()
        self._processes = []

    def set_address(self, host: str, *addresses: str) -> None:
        """Let a DNS name lead to other addresses."""
        body = json.dumps({"host": f"{host}.", "addresses": addresses}).encode()
        urllib.request.urlopen(f"http://127.0.0.1:{self._dns_management_port}/add-a", body, timeout=5).close()

    def root(self) -> str:
        """Return the root certificate (PEM) of the CA, which is a new one after each start."""
        context = ssl.create_default_context(cafile=str(self.api_ca))
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # this CA lacks a key usage, like many that users have
        url = f"https://localhost:{self._management_port}/roots/0"
        with urllib.request.urlopen(url, context=context, timeout=5) as response:
            return str(response.read().decode())
