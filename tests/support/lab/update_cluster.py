"""Three hosts with systemd that form a cluster with a running guest, and clients that notice what an update costs."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Final

from tests.support.lab.installable import Kind
from tests.support.lab.lab_node import NETWORK_OPTIONS
from tests.support.lab.lab_switch import Switch
from tests.support.lab.namespaces import run_command, wait_until
from tests.support.lab.update_lab import HOSTS, RealPublisher, UpdateHost
from tests.support.node_cluster import wait_for_voters
from tests.support.node_processes import LocalApi

SERVER_ADDRESS: Final = "10.77.0.2"  # on the switch
PINGS_PER_S: Final = 10


def api(host: UpdateHost) -> LocalApi:
    """A client of the host's agent, until the next boot."""
    return LocalApi(host.files)


class UpdateCluster(contextlib.ExitStack):
    """The center h1 and the nodes h2 and h3, all voters, installed from the oldest bundle with these packages."""

    def __init__(
        self,
        publisher: RealPublisher,
        kinds: Sequence[Kind] = ("rpm", "rpm", "rpm"),
        *,
        stable_s: int | None = 3,
        switch: Switch | None = None,
        has_witness: bool = False,
    ) -> None:
        super().__init__()
        self.switch = switch or Switch()
        self.hosts = [
            HOSTS[kind](f"h{number}", self.switch, publisher, stable_s=stable_s) for number, kind in enumerate(kinds, 1)
        ]
        self.witness = self.hosts[-1] if has_witness else None
        self.center = self.hosts[0]

    def start(self) -> None:
        """Boot and install the hosts."""
        self.enter_context(self.switch)
        for host in self.hosts:
            self.enter_context(host)
        self.install()

    def install(self) -> None:
        """Install the running hosts, and wait until all of them vote."""
        self.center.install_old_release("--mode=center")
        for host in self.hosts[1:]:
            token = self.center.girginosvm("membership", "token", "create")["token"]
            center = f"https://{self.center.address}:1997"
            mode = "--mode=witness" if host is self.witness else "--mode=node"
            host.install_old_release(mode, "--center", center, "--token-file", "-", stdin=token)
        wait_for_voters(api(self.center), 3)

    def start_guest(self, image: Path) -> str:
        """Start a VM on the center, and return its address when it answers."""
        (self.center.files / "root/tiny.qcow2").write_bytes(image.read_bytes())
        self.center.girginosvm("image", "upload", "tiny", "--file", "/root/tiny.qcow2")
        self.center.girginosvm("net", "pool", "add", *NETWORK_OPTIONS)
        options = ("--image", "tiny", "--network", "lab", "--memory", "128", "--node", self.center.name)
        self.center.girginosvm("vm", "create", "web", *options)
        address = str(self.center.wait_for_vm("web", "running")["addresses"][0])
        ping = self.switch.command_inside("ping", "-c1", "-W1", address)
        wait_until(lambda: run_command(ping, False, 10).returncode == 0, 240, "an answer of the guest")
        return address

    def update(self, *arguments: str, code: int = 0) -> str:
        """Run ``girginosvm update`` on the center, and return what it has printed."""
        result = self.center.run("girginosvm", "update", *arguments, check=False, timeout=900)
        output = result.stdout + result.stderr
        assert result.returncode == code, output
        return output

    def status(self) -> Any:
        """The answer of ``update status``."""
        return api(self.center).call("GET", "/v1/update?fresh=1")

    def leader(self) -> UpdateHost:
        """The host that leads."""
        name = api(self.center).wait_for("/v1/membership", lambda status: status["leader"])["leader"]
        return next(host for host in self.hosts if host.name == name)

    def serve(self, handler: type[BaseHTTPRequestHandler]) -> str:
        """Start a web server that all hosts reach, and return its URL."""
        run_command(
            self.switch.command_inside("ip", "address", "replace", f"{SERVER_ADDRESS}/24", "dev", "mgmt"), True, 10
        )
        server = self.enter_context(ThreadingHTTPServer((SERVER_ADDRESS, 0), handler, bind_and_activate=False))
        server.socket.close()
        server.socket = self.switch.new_socket()
        server.socket.bind((SERVER_ADDRESS, 0))
        server.server_activate()
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.callback(server.shutdown)
        return f"http://{SERVER_ADDRESS}:{server.socket.getsockname()[1]}"

    @contextlib.contextmanager
    def pinging(self, address: str) -> Iterator[list[int]]:
        """Ping a guest during the block. Afterwards the list has the numbers of the pings that got no answer."""
        lost: list[int] = []
        output = self.switch.state / "pings"
        argv = self.switch.command_inside("stdbuf", "-oL", "ping", "-n", "-i", str(1 / PINGS_PER_S), address)

        def answered() -> list[int]:
            return [int(number) for number in re.findall(r"icmp_seq=(\d+) ttl=", output.read_text())]

        with output.open("w") as file, subprocess.Popen(argv, stdout=file, start_new_session=True) as ping:
            try:
                yield lost
                count = len(answered())
                wait_until(lambda: len(answered()) > count, 60, "an answer of the guest at the end")
            finally:
                os.killpg(ping.pid, signal.SIGTERM)  # also ping, which nsenter(1) waits for
        numbers = set(answered())
        lost += sorted(set(range(1, max(numbers))) - numbers)


class Writers(contextlib.ExitStack):
    """Creates tokens through each host all the time, and records those that are acknowledged."""

    def __init__(self, hosts: list[UpdateHost], *, interval_s: float) -> None:
        super().__init__()
        self._interval_s = interval_s
        self.acknowledged: dict[str, float] = {}  # the time of each token, by its name
        self._stop = threading.Event()
        self._began_s = time.monotonic()
        for host in hosts:
            thread = threading.Thread(target=self._write, args=(host,))
            thread.start()
            self.callback(thread.join)
        self.callback(self._end)

    def _end(self) -> None:
        self._ended_s = time.monotonic()
        self._stop.set()

    def _write(self, host: UpdateHost) -> None:
        while not self._stop.wait(self._interval_s):
            name = f"token-{uuid.uuid4()}"
            with contextlib.suppress(OSError, json.JSONDecodeError):  # its agent is restarting
                if api(host).request("POST", "/v1/tokens", {"name": name, "role": "viewer"})[0] < 300:
                    self.acknowledged[name] = time.monotonic()

    def longest_pause_s(self) -> float:
        """After the block: the longest time in which no host has acknowledged a change."""
        times = sorted((self._began_s, *self.acknowledged.values(), self._ended_s))
        return max(later - earlier for earlier, later in itertools.pairwise(times))
