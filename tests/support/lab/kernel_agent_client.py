"""The connection to the agent of a host with Debian's kernel (``kernel_agent.py``). Several threads may use it."""

from __future__ import annotations

import contextlib
import marshal
import socket
import subprocess
import threading
from pathlib import Path
from typing import Any

from tests.support.host_logs import MAX_LOG_BYTES
from tests.support.lab.kernel_agent import LENGTH_BYTES, LOG, encode


class AgentClient:
    """One connection, from the start of the host to its end."""

    def __init__(self, agent: Path | socket.socket) -> None:
        """``agent`` is the path of a Unix socket, or a connection."""
        self._socket = agent if isinstance(agent, socket.socket) else socket.socket(socket.AF_UNIX)
        if isinstance(agent, Path):
            self._socket.connect(str(agent))
        self._changed = threading.Condition()
        self._replies: dict[int, tuple[Any, ...]] = {}
        self.logs: dict[str, bytearray] = {}  # the end of each log that the agent has sent, by its path
        self._count = 0
        self._is_ready = False
        self._is_closed = False
        threading.Thread(target=self._receive, daemon=True).start()

    def wait_ready(self, seconds: float) -> bool:
        """Wait for the first message. False after ``seconds``, and when the host has ended."""
        self._is_ready = self._wait_for_reply(0, seconds) is not None
        return self._is_ready

    def run(self, argv: list[str], stdin: str, seconds: float) -> subprocess.CompletedProcess[str] | None:
        """Run a command. None if it takes longer than ``seconds``, and when the host has ended."""
        with self._changed:
            self._count += 1
            number = self._count
            self._socket.sendall(encode((number, argv, stdin.encode())))
        reply = self._wait_for_reply(number, seconds)
        if reply is None:
            return None
        out, err = (output.decode("utf-8", "replace") for output in reply[2:])
        return subprocess.CompletedProcess(argv, reply[1], out, err)

    def update_logs(self, seconds: float) -> bool:
        """Let the agent of a running host send the rest of its logs. False if that takes longer than ``seconds``."""
        with contextlib.suppress(OSError):  # the host has just ended
            if self._is_ready and not self._is_closed:
                return self.run([], "", seconds) is not None or self._is_closed
        return True

    def close(self) -> None:
        """End the connection, and all waiting."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def _wait_for_reply(self, number: int, seconds: float) -> tuple[Any, ...] | None:
        with self._changed:
            self._changed.wait_for(lambda: number in self._replies or self._is_closed, seconds)
            return self._replies.pop(number, None)

    def _receive(self) -> None:
        # EOFError: the host was switched off in the middle of a reply.
        with self._socket, contextlib.suppress(OSError, EOFError), self._socket.makefile("rb") as stream:
            while length := stream.read(LENGTH_BYTES):
                reply = marshal.loads(stream.read(int.from_bytes(length, "big")))
                if reply[0] == LOG:
                    log = self.logs.setdefault(reply[1], bytearray())
                    log += reply[2]
                    del log[:-MAX_LOG_BYTES]
                    continue
                with self._changed:
                    self._replies[reply[0]] = reply
                    self._changed.notify_all()
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
