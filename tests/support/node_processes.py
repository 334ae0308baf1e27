"""Runs a node on a fake host as real processes, for integration tests and benchmarks.

systemd is not involved. This module restarts raft and agent as soon as they exit, so that a test with a hundred kills
does not wait for restart delays. A process may end only by SIGKILL. Any other exit fails the test.
"""

from __future__ import annotations

import http.client
import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Self

from girginosvm.hypervisor.fake.leases import LEASE_DIRECTORY
from tests.support.fork_server import ForkedDaemon
from tests.support.host_logs import SERIAL_LOGS, HostLogs, files
from tests.support.polling import poll_interval_s
from tests.support.ports import free_port

REPO = Path(__file__).parents[2]
WAIT_TIMEOUT_S = 90
REQUEST_TIMEOUT_S = 20


class UnixConnection(http.client.HTTPConnection):
    """HTTP over a Unix socket."""

    def __init__(self, path: Path, timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        super().__init__("localhost", timeout=timeout_s)
        self._path = str(path)

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def create_qcow2(path: Path, size_mib: int = 64, *, full: bool = False) -> Path:
    """Create an image. With ``full`` the file is as large as its virtual disk."""
    options = ["-o", "preallocation=full"] if full else []
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", *options, path, f"{size_mib}M"], check=True)
    return path


class LocalApi:
    """A client of the agent's Unix socket under ``root``, with the rights of the user root."""

    request_timeout_s = REQUEST_TIMEOUT_S

    def __init__(self, root: Path) -> None:
        self.root = root

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        """Wait until ``condition`` returns something true. Raises AssertionError after 90 s."""
        began = time.monotonic()
        while not condition():
            assert time.monotonic() < began + WAIT_TIMEOUT_S, f"waited for {what}"
            time.sleep(poll_interval_s(began))

    def log_tail(self) -> str:
        """Return the end of the processes' log file, or an empty string without one."""
        log = self.root / "log"
        return log.read_text(errors="replace")[-3000:] if log.exists() else ""

    def request(self, method: str, path: str, body: Any = None, key: str = "") -> tuple[int, Any]:
        """Return status and answer of one request. Raises OSError when the agent does not answer."""
        headers = {"Content-Type": "application/json"} | ({"Idempotency-Key": key} if key else {})
        data = body if isinstance(body, bytes) else json.dumps(body) if body is not None else None
        if isinstance(body, bytes):
            headers["Content-Type"] = "application/octet-stream"
        connection = UnixConnection(self.root / "run/girginosvm/agent.sock", self.request_timeout_s)
        try:
            connection.request(method, path, data, headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or b"null")
        except http.client.HTTPException as error:
            raise ConnectionError(repr(error)) from error
        finally:
            connection.close()

    def get_bytes(self, path: str) -> tuple[int, bytes]:
        """Return status and raw body of one GET."""
        connection = UnixConnection(self.root / "run/girginosvm/agent.sock", self.request_timeout_s)
        try:
            connection.request("GET", path)
            answer = connection.getresponse()
            return answer.status, answer.read()
        finally:
            connection.close()

    def call(self, method: str, path: str, body: Any = None, key: str = "") -> Any:
        """Return the answer, which may be a refusal.

        Repeats the request with the same key while the agent does not answer or answers with 5xx. The exception is 502
        for a change: that is a refusal because of a host, and the same key would get it again.
        """
        return self._repeat_request(method, path, body, key)[1]

    def call_ok(self, method: str, path: str, body: Any = None, key: str = "") -> Any:
        """Send a request as ``call`` does, and return the answer. Raises AssertionError unless its status is 2xx."""
        status, answer = self._repeat_request(method, path, body, key)
        assert 200 <= status < 300, f"{method} {path}: {status} {answer}"
        return answer

    def _repeat_request(self, method: str, path: str, body: Any, key: str) -> tuple[int, Any]:
        status: int = 0
        answer: Any = None

        def is_answered() -> bool:
            nonlocal status, answer
            try:
                status, answer = self.request(method, path, body, key)
            except OSError as error:
                answer = error
                return False
            return status < 500 or (status == 502 and method != "GET")

        try:
            self.wait_until(is_answered, f"{method} {path}")
        except AssertionError as error:
            raise AssertionError(f"the last answer: {answer}; {error}") from error
        return status, answer

    def wait_for(self, path: str, condition: Callable[[Any], Any]) -> Any:
        """Repeat GET ``path`` until ``condition`` is true for the answer, and return that answer."""
        answer: list[Any] = [None]

        def is_reached() -> Any:
            answer[0] = self.call("GET", path)
            return condition(answer[0])

        self.wait_until(is_reached, path)
        return answer[0]


class Node(LocalApi):
    """The processes of one node under ``root``, with extra variables in ``environment``.

    The guard starts with the first lease. A node with a ``prefix`` gets one only with ``needs_guard``: on a fake host,
    releases before 0.4.0 have it in their agent.
    """

    def __init__(
        self,
        root: Path,
        *,
        prefix: Sequence[str] = (),
        needs_guard: bool = False,
        module: str = "girginosvm",
        compiled: Path | None = None,
        **environment: str,
    ) -> None:
        super().__init__(root)
        self._compiled = compiled  # an executable that runs instead of ``module``
        self._prefix = prefix  # arguments before each command, for example ``nsenter -t 1 -m --``
        self.module = module  # the release that a process runs from its next start on
        self.port = free_port()
        self._environment = {**os.environ, "PYTHONDONTWRITEBYTECODE": "1", "PYTHONPATH": str(REPO), **environment}
        self._processes: dict[str, subprocess.Popen[bytes] | ForkedDaemon] = {}
        self._stopping = False
        self.killed: list[str] = []
        self.unexpected_exits: list[str] = []  # all exits except by SIGKILL
        self.allowed_exit = ""  # the unexpected exit that the test causes on purpose
        self._logs = HostLogs(environment.get("GIRGINOSVM_NODE_NAME", "node"), files(root, "log", *SERIAL_LOGS))
        self._logs.register()
        self._stop_requested = threading.Event()
        self._supervisors = {
            name: threading.Thread(target=self._supervise, args=(name,), daemon=True)
            for name in (*(("guard",) if needs_guard or not prefix else ()), "raft", "agent")
        }
        for supervisor in self._supervisors.values():
            supervisor.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _start(self, name: str) -> subprocess.Popen[bytes] | ForkedDaemon:
        options = {"agent": ["--fake-host", "--port", str(self.port)], "guard": ["--fake-host"]}.get(name, [])
        module = "girginosvm" if name == "guard" else self.module
        arguments = [name, "--root", str(self.root), *options]
        # Benchmarks measure processes that have started as they do for users. They import pytest, but do not run it.
        is_test = "pytest" in sys.modules and "PYTEST_VERSION" in os.environ
        if is_test and module == "girginosvm" and not self._compiled and not self._prefix:
            return ForkedDaemon(arguments, self._environment, self.root / "log")
        program = [str(self._compiled)] if self._compiled else [sys.executable, "-m", module]
        command = [*self._prefix, *program, *arguments, "--child-of", str(os.getpid())]
        with open(self.root / "log", "ab") as log:
            return subprocess.Popen(command, cwd=REPO, env=self._environment, stderr=log)

    def _supervise(self, name: str) -> None:
        while name == "guard" and not (self.root / "var/lib/girginosvm" / LEASE_DIRECTORY).exists():
            if self._stop_requested.wait(0.2):
                return
        while not self._stopping:
            process = self._start(name)
            self._processes[name] = process
            if self._stopping:  # ``stop`` was called before it could see this process
                process.terminate()
            code = process.wait()
            if code == -signal.SIGKILL:
                self.killed.append(name)
            elif not self._stopping:
                self.unexpected_exits.append(f"{name} ended with {code}")
                time.sleep(0.2)  # a real supervisor also waits before the next start

    def kill(self, name: str) -> None:
        """Kill a process with SIGKILL. It is restarted at once."""
        killed_before = len(self.killed)
        self._processes[name].kill()
        self.wait_until(lambda: len(self.killed) > killed_before, f"the end of {name}")

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        """Wait until ``condition`` returns something true.

        Raises AssertionError after 90 s, or after an unexpected exit of a process that ``allowed_exit`` does not name.
        """

        def check() -> object:
            assert set(self.unexpected_exits) <= {self.allowed_exit}, self.unexpected_exits
            return condition()

        super().wait_until(check, what)

    def end_after_kill(self) -> None:
        """Start no process again, so that one which dies at a failpoint stays away."""
        self._stopping = True

    def pause(self) -> None:
        """Stop all processes with SIGSTOP, so that the node is unreachable for the others."""
        for process in list(self._processes.values()):
            process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Continue all processes after ``pause``."""
        for process in list(self._processes.values()):
            process.send_signal(signal.SIGCONT)

    def pid(self, name: str) -> int:
        """Return the id of the running process with this name."""
        return self._processes[name].pid

    def ready(self) -> Self:
        """Wait until the node accepts VMs, and return it."""
        self.wait_for("/v1/pools", lambda reply: reply["items"] and reply["items"][0]["capacity_bytes"])
        self.wait_for("/v1/nodes", lambda reply: reply["items"])
        return self

    def upload_image(self, name: str, image: Path) -> Any:
        """Upload the file ``image`` under this name."""
        return self.call("POST", f"/v1/images/upload/{name}", image.read_bytes())

    def host_state(self) -> dict[str, Any]:
        """Return the state of the fake host."""
        return dict(json.loads((self.root / "var/lib/girginosvm/fake-host.json").read_text()))

    def last_domain_event(self) -> int:
        """Return the number of the last event of a domain on the fake host."""
        return int(self.host_state()["happened"]["last"])

    def domain_events_after(self, number: int) -> list[tuple[str, str]]:
        """Return the later events, each as VM and kind. Fails if the fake host no longer keeps all of them."""
        events = self.host_state()["happened"]["events"]
        assert events[0][0] <= number + 1, "the fake host has dropped some of these events"
        return [(vm, kind) for later, vm, kind in events if later > number]

    def stop(self) -> None:
        """End all processes, paused ones too, the agent first."""
        self._stopping = True
        self._stop_requested.set()
        self.resume()
        for name, supervisor in reversed(self._supervisors.items()):
            if name in self._processes:
                self._processes[name].terminate()
            supervisor.join(20)
        for process in list(self._processes.values()):
            process.kill()
            process.wait()
        self._logs.release()

    def remove(self) -> None:
        """Stop the node and delete its files."""
        self.stop()
        shutil.rmtree(self.root, ignore_errors=True)
