"""Runs a temporary node on a fake host for the self-test, and uses it over HTTPS as a user would."""

from __future__ import annotations

import contextlib
import gzip
import io
import json
import os
import random
import re
import secrets
import signal
import socket
import struct
import time
from importlib import import_module
from pathlib import Path
from typing import Any, Final, Self

from girginosvm.core.system.child_process import CHILD_FLAG, own_command

_START_TIMEOUT_S: Final = 60
_SLOW_HOST_FACTOR: Final = 10
_END_TIMEOUT_S: Final = 20
_POLL_S: Final = 0.1
# Below the ports that the kernel gives to outgoing connections.
_PORTS: Final = range(20_000, 32_000)
_HELP_PAGES: Final = ("/problems", "/problems/no-leader", "/docs/", "/docs/start/install")
# The fake host reads only the header: version 2, no backing file, clusters of 64 KiB, a disk of 1 MiB.
_IMAGE: Final = struct.pack(">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 0, 0, 16, 1 << 20, 0, 0, 0, 0, 0, 0, 0)


class SelftestError(Exception):
    """The node did not do what it should."""


def check(root: Path) -> None:
    """Start a node below ``root``, create a VM, and read the pages that the node serves."""
    root.mkdir()
    with _Node(root) as node:
        node.wait_until_ready()
        image = root / "image.qcow2"
        with open(image, "wb") as file:
            file.write(gzip.compress(_IMAGE))  # so that the process that reads uploads is tested, too
        node.run("image", "upload", "tiny", "--file", str(image))
        node.run("vm", "create", "selftest", "--image", "tiny")
        state = json.loads(node.run("vm", "show", "selftest", "--format", "json"))["state"]
        if state != "running":
            raise SelftestError(f"the simulated VM is {state}, not running")
        panel = node.fetch("/")
        files = [f"/{name}" for name in re.findall(r'(?:src|href)="([^"]+)"', panel)]
        for page in (*files, *_HELP_PAGES):
            node.fetch(page)
        if "/v1/vms" not in json.loads(node.fetch("/v1/openapi.json"))["paths"]:
            raise SelftestError("the OpenAPI document is incomplete")


class _Node:
    """``girginosvm agent --dev --fake-host`` on free ports of the loopback interface."""

    def __init__(self, root: Path) -> None:
        self._log = root / "log"
        port, raft_port = _free_ports(2)
        token = secrets.token_hex(32)
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("GIRGINOSVM_")}
        settings = {"ADDRESS": "127.0.0.1", "BIND": "127.0.0.1", "RAFT_PORT": str(raft_port), "TOKEN": token}
        argv = own_command("agent", "--dev", "--fake-host", "--root", str(root), "--port", str(port))
        log_flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        self._pid = os.posix_spawn(
            argv[0],
            [*argv, CHILD_FLAG, str(os.getpid())],
            inherited | {f"GIRGINOSVM_{name}": value for name, value in settings.items()},
            file_actions=[(os.POSIX_SPAWN_OPEN, 1, str(self._log), log_flags, 0o600), (os.POSIX_SPAWN_DUP2, 1, 2)],
        )
        # The layers forbid a static import of the command line.
        self._cli: Any = import_module("girginosvm.cli.main")
        ca = str(root / "var/lib/girginosvm/pki/ca.crt")
        url = f"https://127.0.0.1:{port}"
        self._environment = {"GIRGINOSVM_API": url, "GIRGINOSVM_API_CA": ca, "GIRGINOSVM_API_TOKEN": token}
        self._client: Any = import_module("girginosvm.cli.client").Client("", url=url, ca=ca, token=token)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._pid and not self._has_ended():
            os.kill(self._pid, signal.SIGTERM)
            end_s = time.monotonic() + _END_TIMEOUT_S
            while not self._has_ended():
                if time.monotonic() > end_s:
                    os.kill(self._pid, signal.SIGKILL)  # its child processes end with it
                time.sleep(_POLL_S)

    def _has_ended(self) -> bool:
        if self._pid and os.waitpid(self._pid, os.WNOHANG)[0]:
            self._pid = 0
        return not self._pid

    def wait_until_ready(self) -> None:
        """Wait until the node accepts VMs. Raises SelftestError with the end of its log if it does not start."""
        cli_error = import_module("girginosvm.cli.errors").CliError
        # This process has imported all modules, so its processor time shows how slow the host is.
        own_s = time.process_time()
        end_s = time.monotonic() + max(_START_TIMEOUT_S, _SLOW_HOST_FACTOR * own_s)
        while not self._has_ended() and time.monotonic() < end_s:
            with contextlib.suppress(cli_error):
                pools = self._client.get("/v1/pools").value["items"]
                if pools and pools[0]["capacity_bytes"]:
                    return
            time.sleep(max(_POLL_S, own_s / 100))  # each question takes the processor from the node
        with open(self._log, encoding="utf-8", errors="replace") as log:
            raise SelftestError(f"the node does not start; the end of its log: {log.read()[-2000:]}")

    def run(self, *words: str) -> str:
        """Carry out a command of the command line over HTTPS and return its output."""
        stdout, stderr = io.StringIO(), io.StringIO()
        code = self._cli.CommandLine("girginosvm", stdout, stderr, self._environment).run(list(words))
        if code:
            raise SelftestError(f"girginosvm {' '.join(words)} ended with {code}: {stderr.getvalue()}")
        return stdout.getvalue()

    def fetch(self, path: str) -> str:
        """Return a page or a file that the node serves. Raises CliError if it does not exist."""
        return b"".join(self._client.stream(path, {})).decode()


def _free_ports(count: int) -> list[int]:
    ports: list[int] = []
    for port in random.sample(_PORTS, len(_PORTS)):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            ports.append(port)
        if len(ports) == count:
            break
    return ports
