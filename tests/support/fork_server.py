"""Starts daemon processes by forking one that has imported their modules: importing is most of the cost of a start.

The server ends with the process that has started it, and its children end with the server.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import gc
import importlib
import json
import os
import pkgutil
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

from girginosvm.core.system.child_process import CHILD_FLAG

REPOSITORY = Path(__file__).parents[2]
MAX_REQUEST_BYTES = 1 << 17
_servers: list[subprocess.Popen[bytes]] = []
_lock = threading.Lock()


class ForkedDaemon:
    """``python -m girginosvm ARGUMENTS``, with the methods of ``subprocess.Popen`` that tests use."""

    def __init__(self, arguments: list[str], environment: dict[str, str], log: Path) -> None:
        reader, writer = os.pipe()
        with _lock:
            request = json.dumps([arguments, environment, str(log)]).encode()
            socket.send_fds(_connect(arguments[0]), [request], [writer])
        os.close(writer)
        self._status = os.fdopen(reader)  # two lines: the process id, and later the exit code
        self._waiting = threading.Lock()
        self.pid = int(self._status.readline())
        self.returncode: int | None = None

    def wait(self) -> int:
        with self._waiting, contextlib.closing(self._status):
            if self.returncode is None:
                self.returncode = int(self._status.readline())
            return self.returncode

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


@functools.cache
def _connect(daemon: str) -> socket.socket:
    """Start the server for ``raft``, ``agent`` or ``guard``."""
    module = (
        "girginosvm.daemon." + {"raft": "raft_process.main", "agent": "agent.main", "guard": "guard_process"}[daemon]
    )
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        command = [sys.executable, "-m", __name__, module]
        _servers.append(subprocess.Popen(command, stdin=theirs, stdout=subprocess.DEVNULL, cwd=REPOSITORY))
    atexit.register(ours.close)
    return ours


def _serve(requests: socket.socket) -> Any:
    """Fork for each request. Returns the request, in the child only."""
    children: dict[int, tuple[int, int]] = {}  # process id and status pipe, by pidfd
    while True:
        for ready in select.select([requests, *children], [], [])[0]:
            if ready is not requests:
                pid, status = children.pop(ready)
                os.write(status, b"%d\n" % os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
                os.close(status)
                os.close(ready)
                continue
            request, descriptors, *_ = socket.recv_fds(requests, MAX_REQUEST_BYTES, 1)
            if not request:
                raise SystemExit
            if (pid := os.fork()) == 0:
                for inherited in (*descriptors, *children, *(status for _, status in children.values())):
                    os.close(inherited)
                return json.loads(request)
            os.write(descriptors[0], b"%d\n" % pid)
            children[os.pidfd_open(pid)] = pid, descriptors[0]


def _import_modules(daemon: str) -> None:
    """Import the daemon, and for an agent also the modules that it would import while it starts."""
    importlib.import_module(daemon)
    for name in ("girginosvm.features", "girginosvm.hypervisor.fake") if ".agent." in daemon else ():
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            importlib.import_module(module.name)


def main() -> None:
    gc.disable()
    _import_modules(sys.argv[1])
    gc.freeze()
    server = os.getpid()
    with socket.socket(fileno=os.dup(0)) as requests:
        arguments, environment, log = _serve(requests)
    with open(os.devnull, "rb") as nothing, open(log, "ab") as errors:
        os.dup2(nothing.fileno(), 0)
        os.dup2(errors.fileno(), 2)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[1:] = [*arguments, CHILD_FLAG, str(server)]
    runpy.run_module("girginosvm", run_name="__main__")


if __name__ == "__main__":
    main()
