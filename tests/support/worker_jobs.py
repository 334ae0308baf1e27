"""Jobs for the tests of workers. Their functions are their own methods, since the product has no module for them."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

import msgspec

from girginosvm.core.backup.jobs import Job, ReportProgress
from girginosvm.core.errors import Conflict, HostError
from girginosvm.core.system.scratch import scratch_directory
from girginosvm.core.texts.phrases import phrase


class Surroundings(msgspec.Struct, frozen=True):
    data: bytes
    niceness: int
    io_priority: str
    visible_to_others: bytes


class Echo(Job[Surroundings], frozen=True):
    function = "run"
    data: bytes

    def run(self, progress: ReportProgress) -> Surroundings:
        io_priority = subprocess.run(["ionice"], capture_output=True, text=True, check=True).stdout.strip()
        visible = Path("/proc/self/cmdline").read_bytes() + Path("/proc/self/environ").read_bytes()
        return Surroundings(self.data, os.nice(0), io_priority, visible)


class Fail(Job[None], frozen=True):
    function = "run"
    how: str
    secret: str = ""

    def run(self, progress: ReportProgress) -> None:
        if self.how == "problem":
            raise Conflict("vm-busy", phrase("the worker has failed"), hint="wait")
        if self.how == "full":
            Path("/dev/full").write_bytes(b"x")
        raise ValueError(self.secret)


class Processes(msgspec.Struct, frozen=True):
    keeper: int
    job: int
    program: int


class Serve(Job[Processes], frozen=True):
    """Starts a program and never ends it. Creates the file ``cleaned`` when it is cancelled."""

    function = "run"
    cleaned: str
    hangs: bool = False
    detaches: bool = True

    def run(self, progress: ReportProgress) -> Iterator[Processes]:
        program = subprocess.Popen(["sleep", "600"], start_new_session=self.detaches)
        if self.hangs:
            signal.signal(signal.SIGTERM, signal.SIG_IGN)
        try:
            progress(25, 100)
            yield Processes(os.getppid(), os.getpid(), program.pid)
            wait_until_cancelled()
        finally:
            Path(self.cleaned).touch()


class KeepFiles(Job[tuple[int, str]], frozen=True):
    """Writes a temporary file, and returns its process id and the directory. Ignores its cancellation."""

    function = "run"

    def run(self, progress: ReportProgress) -> Iterator[tuple[int, str]]:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        with scratch_directory("test") as directory:
            Path(directory, "part").write_bytes(b"of a disk")
            yield os.getpid(), directory
            wait_until_cancelled()


class Work(Job[None], frozen=True):
    """Reports progress and never finishes. Creates the file ``cleaned`` when it is cancelled."""

    function = "run"
    cleaned: str

    def run(self, progress: ReportProgress) -> None:
        try:
            progress(25, 100)
            wait_until_cancelled()
        finally:
            Path(self.cleaned).touch()


class RunScript(Job[str], frozen=True):
    """Runs a shell script that must succeed, and returns its output."""

    function = "run"
    script: str

    def run(self, progress: ReportProgress) -> str:
        with tempfile.TemporaryFile("w+") as output:  # a pipe would stay open in programs that the script leaves
            result = subprocess.run(["sh", "-ec", self.script], stdout=output, stderr=output, check=False)
            output.seek(0)
            if result.returncode:
                raise HostError("worker-failed", output.read())
            return output.read()


def wait_until_cancelled() -> NoReturn:
    """Block the main thread of a job that serves something. Raises JobCancelled."""
    while True:
        threading.Event().wait(1)
