"""Runs a process 1 in new namespaces, and with it everything that a virtual host or switch consists of.

When process 1 ends, the kernel kills all processes of its pid namespace; mounts and network devices vanish with their
last process. Process 1 ends with the process that started it, also after SIGKILL, unless it is started with ``keep``.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import signal
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import TracebackType
from typing import Self

from tests.support.polling import poll_interval_s

INIT = Path(__file__).with_name("lab_init.py")

_CLONE_NEWNET = 0x40000000


def enter_namespace(path: str) -> None:
    """Move this thread, and the threads that it starts later, into the network namespace at ``path``."""
    libc = ctypes.CDLL(None, use_errno=True)
    descriptor = os.open(path, os.O_RDONLY)
    try:
        if libc.setns(descriptor, _CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), f"setns {path}")
    finally:
        os.close(descriptor)


def call_in_namespace[T](path: str, function: Callable[[], T]) -> T:
    """Call a function in a network namespace. A socket that it creates stays there."""
    with ThreadPoolExecutor(1, initializer=enter_namespace, initargs=(path,)) as thread:
        return thread.submit(function).result()


class LabError(Exception):
    """A step of the lab failed. The text says what was observed."""


def wait_until[T](probe: Callable[[], T | None], seconds: float, what: str) -> T:
    """Call ``probe`` until its result is true, and return it. LabError with ``what`` after ``seconds``."""
    began = time.monotonic()
    while True:
        result = probe()
        if result:
            return result
        if time.monotonic() > began + seconds:
            raise LabError(f"waited {seconds:.0f} s for {what}")
        time.sleep(poll_interval_s(began, 0.05))


def start_ticks(pid: int) -> str:
    """The start time of a process, which distinguishes it from a later one with the same pid. Empty if it has ended."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text(encoding="ascii", errors="replace").rsplit(")", 1)[1].split()
    except OSError, IndexError:
        return ""
    return "" if fields[0] in "ZX" else fields[19]


def run_command(
    argv: list[str], check: bool, timeout: float, stdin: str | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a program to its end. With ``check``, a failure raises LabError with the program's output."""
    completed = subprocess.run(
        argv, text=True, capture_output=True, input=stdin or "", cwd="/", timeout=timeout, check=False
    )
    if check and completed.returncode:
        output = completed.stdout + completed.stderr
        raise LabError(f"{' '.join(argv)}: exit {completed.returncode}\n{output}".rstrip())
    return completed


class Startable(ABC):
    """Something that a ``with`` block starts and stops. It is also stopped if its start fails."""

    @abstractmethod
    def start(self) -> None:
        """Start it and wait until it is ready."""

    @abstractmethod
    def stop(self) -> None:
        """Stop it and delete its files. Can be called repeatedly, also after a failed start."""

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.stop()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


class Namespaces:
    """One set of namespaces. Its files in ``state`` are ``init.pid`` and ``console.log``; the caller deletes them."""

    def __init__(self, state: Path, *, keep: bool = False) -> None:
        self.state = state
        self.keep = keep
        self.pid = 0
        self._unshare: subprocess.Popen[bytes] | None = None

    def start(self, kinds: tuple[str, ...], *init_arguments: str) -> None:
        """Run ``lab_init.py`` as process 1 of new namespaces of these ``kinds`` (options of unshare(1))."""
        flags = [f"--{kind}" for kind in (*kinds, "pid")]
        end_mode = "keep" if self.keep else "watch"
        with (self.state / "console.log").open("ab") as log:
            self._unshare = subprocess.Popen(
                ["unshare", *flags, "--fork", "--kill-child", sys.executable, str(INIT), *init_arguments, end_mode],
                stdin=subprocess.DEVNULL if self.keep else subprocess.PIPE,
                stdout=log,
                stderr=log,
                cwd="/",
                start_new_session=True,
            )
        children = Path(f"/proc/{self._unshare.pid}/task/{self._unshare.pid}/children")
        child = wait_until(lambda: next(iter(children.read_text().split()), None), 10, f"process 1 of {self.state}")
        self.pid = int(child)
        (self.state / "init.pid").write_text(f"{self.pid} {start_ticks(self.pid)}\n")

    def attach(self) -> bool:
        """Take control of namespaces that an earlier process has kept. False if they no longer run."""
        try:
            pid, ticks = (self.state / "init.pid").read_text().split()
        except OSError, ValueError:
            return False
        if start_ticks(int(pid)) != ticks:
            return False
        self.pid = int(pid)
        return True

    def check_alive(self) -> None:
        """Raise LabError with the console log if process 1 has ended by itself."""
        if self._unshare is not None and self._unshare.poll() is not None:
            raise LabError(f"{self.state} died:\n{(self.state / 'console.log').read_text()}")

    def kill(self) -> None:
        """End all processes with SIGKILL. Can be called repeatedly."""
        if self.pid and start_ticks(self.pid):
            with contextlib.suppress(ProcessLookupError):
                os.kill(self.pid, signal.SIGKILL)
        if self._unshare is not None:
            if not self.pid:
                self._unshare.kill()
            self._unshare.wait(timeout=30)
            if self._unshare.stdin:
                self._unshare.stdin.close()
            self._unshare = None
        elif self.pid:
            wait_until(lambda: not start_ticks(self.pid), 30, f"the end of {self.state}")
        self.pid = 0

    def pids(self) -> list[int]:
        """All processes in the pid namespace, with their pids outside of it."""
        own_namespace = os.readlink(f"/proc/{self.pid}/ns/pid")
        pids = []
        for entry in Path("/proc").iterdir():
            with contextlib.suppress(OSError):
                if entry.name.isdigit() and os.readlink(entry / "ns/pid") == own_namespace:
                    pids.append(int(entry.name))
        return pids
