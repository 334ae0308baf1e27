"""Starts processes by forking one that has imported their modules: importing is most of the cost of a start.

``ForkedDaemon`` is for nodes on fake hosts. Its server ends with the process that has started it, and the daemons end
with the server. Emulated hosts use ``fork_client.py``.

A request has a module, its arguments, its environment and its directory. It comes with four descriptors: a pipe for the
status, and the standard streams. If the module has a function ``prepare_forks``, the server calls it before it forks.
"""

from __future__ import annotations

import atexit
import contextlib
import functools
import gc
import importlib
import marshal
import os
import pkgutil
import runpy
import select
import signal
import socket
import subprocess
import sys
import threading
import warnings
from pathlib import Path
from typing import Any

from girginosvm.core.system import linux_calls
from girginosvm.core.system.child_process import CHILD_FLAG

REPOSITORY = Path(__file__).parents[2]
MAX_REQUEST_BYTES = 1 << 17
DAEMONS = {
    "raft": "girginosvm.daemon.raft_process.main",
    "agent": "girginosvm.daemon.agent.main",
    "guard": "girginosvm.daemon.guard_process",
}
_servers: list[subprocess.Popen[bytes]] = []
_lock = threading.Lock()


class ForkedDaemon:
    """``python -m girginosvm ARGUMENTS``, with the methods of ``subprocess.Popen`` that tests use."""

    def __init__(self, arguments: list[str], environment: dict[str, str], log: Path) -> None:
        reader, writer = os.pipe()
        with _lock, open(os.devnull, "r+b") as nothing, open(log, "ab") as errors:
            requests, server = _connect(arguments[0])
            request = marshal.dumps(("girginosvm", [*arguments, CHILD_FLAG, str(server)], environment, str(REPOSITORY)))
            socket.send_fds(requests, [request], [writer, nothing.fileno(), nothing.fileno(), errors.fileno()])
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
def _connect(daemon: str) -> tuple[socket.socket, int]:
    """Start the server for ``raft``, ``agent`` or ``guard``. Returns the connection to it, and its process id."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with theirs:
        command = [sys.executable, "-m", __name__, DAEMONS[daemon]]
        _servers.append(subprocess.Popen(command, stdin=theirs, stdout=subprocess.DEVNULL, cwd=REPOSITORY))
    atexit.register(ours.close)
    return ours, _servers[-1].pid


def _serve(requests: socket.socket) -> Any:
    """Fork for each request. Returns the request, in the child only."""
    children: dict[int, tuple[int, int]] = {}  # process id and status pipe, by pidfd
    while True:
        for ready in select.select([requests, *children], [], [])[0]:
            if ready is not requests:
                pid, status = children.pop(ready)
                _report(status, os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
                os.close(status)
                os.close(ready)
                continue
            message, descriptors, *_ = socket.recv_fds(requests, MAX_REQUEST_BYTES, 4)
            if not message:
                raise SystemExit
            request = marshal.loads(message)
            _prepare(*request[:2])
            if (pid := os.fork()) == 0:
                for number, stream in enumerate(descriptors[1:]):
                    os.dup2(stream, number)
                for inherited in (*descriptors, *children, *(status for _, status in children.values())):
                    os.close(inherited)
                return request
            for stream in descriptors[1:]:
                os.close(stream)
            _report(descriptors[0], pid)
            children[linux_calls.pidfd_open(pid)] = pid, descriptors[0]


def _report(status: int, number: int) -> None:
    with contextlib.suppress(BrokenPipeError):  # the client has ended
        os.write(status, b"%d\n" % number)


def _prepare(module: str, arguments: list[str]) -> None:
    """Import a module, and the daemon that its first argument names."""
    with contextlib.suppress(Exception):  # the child meets the same error, and shows it to its client
        getattr(importlib.import_module(module), "prepare_forks", lambda: None)()
        if arguments and arguments[0] in DAEMONS:
            importlib.import_module(DAEMONS[arguments[0]])
    gc.freeze()


def _import_modules(daemon: str) -> None:
    """Import the daemon, and for an agent also the modules that it would import while it starts."""
    importlib.import_module(daemon)
    for name in ("girginosvm.features", "girginosvm.hypervisor.fake") if ".agent." in daemon else ():
        for module in pkgutil.walk_packages(importlib.import_module(name).__path__, f"{name}."):
            importlib.import_module(module.name)


def main() -> None:
    gc.disable()
    for daemon in sys.argv[1:]:
        _import_modules(daemon)
    with socket.socket(fileno=os.dup(0)) as requests:
        module, arguments, environment, directory = _serve(requests)
    sys.stdout = os.fdopen(1, "w", closefd=False)  # the old object has the properties of /dev/null
    gc.enable()
    os.chdir(directory)
    os.environ.clear()
    os.environ.update(environment)
    sys.argv[1:] = arguments
    warnings.filterwarnings("ignore", f"'{module}' found in sys.modules")
    runpy.run_module(module, run_name="__main__")


if __name__ == "__main__":
    main()
