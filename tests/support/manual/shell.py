"""A shell in which the programs of the manual exist, as a script or on a terminal."""

from __future__ import annotations

import contextlib
import os
import pty
import re
import select
import signal
import subprocess
import sys
import termios
import time
from pathlib import Path
from typing import NamedTuple

from tests.support.node_processes import REPO, WAIT_TIMEOUT_S

_ENTRY_POINT = f"#!{sys.executable}\nfrom girginosvm.__main__ import main\nraise SystemExit(main())\n"
_PROGRAMS = {
    "girginosvm": _ENTRY_POINT,
    "girginosvm-center": _ENTRY_POINT,
    "uuidgen": "#!/bin/sh\ncat /proc/sys/kernel/random/uuid\n",
}
_QUESTION = b"[y/N] "


class Result(NamedTuple):
    code: int
    output: str
    questions: int = 0


class Shell:
    """Runs lines on the node below ``root``. ``placeholders`` has the ids, hosts and files to replace in each."""

    def __init__(self, root: Path, home: Path) -> None:
        self.root, self._home = root, home
        self.placeholders: dict[str, str] = {}
        self.variables = {"HOME": str(home), "PYTHONPATH": str(REPO), "PATH": f"{home}/bin:{os.environ['PATH']}"}
        (home / "bin").mkdir(parents=True)
        for name, text in _PROGRAMS.items():
            (home / "bin" / name).write_text(text)
            (home / "bin" / name).chmod(0o755)
        (home / ".curlrc").write_text("fail-with-body\n")  # otherwise curl succeeds with any status

    def run_in_script(self, line: str) -> Result:
        """Run a line without a terminal."""
        reader, writer = os.pipe()
        return self._run(line, subprocess.DEVNULL, reader, writer)

    def run_on_terminal(self, line: str) -> Result:
        """Run a line, and answer each question with yes."""
        ours, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (50, 200))
        return self._run(line, theirs, ours, theirs)

    def _run(self, line: str, stdin: int, ours: int, theirs: int) -> Result:
        for placeholder, value in self.placeholders.items():
            line = line.replace(placeholder, value)
        assert set(re.findall(r"://([^:/\s]+)", line)) <= {"127.0.0.1"}, f"not a server of this test: {line}"
        node = {"GIRGINOSVM_ROOT": str(self.root), "CURL_CA_BUNDLE": f"{self.root}/var/lib/girginosvm/pki/ca.crt"}
        with subprocess.Popen(
            ["bash", "-e", "-o", "pipefail", "-c", line],
            cwd=self._home,
            env=self.variables | node,
            stdin=stdin,
            stdout=theirs,
            stderr=theirs,
            start_new_session=True,
        ) as process:
            os.close(theirs)
            try:
                output = _read_and_answer(ours, line)
                return Result(process.wait(WAIT_TIMEOUT_S), output.decode(), output.count(_QUESTION))
            finally:
                os.close(ours)
                if process.poll() is None:
                    os.killpg(process.pid, signal.SIGKILL)


def _read_and_answer(descriptor: int, line: str) -> bytes:
    output, deadline = b"", time.monotonic() + WAIT_TIMEOUT_S
    with contextlib.suppress(OSError):  # a terminal ends with EIO
        while True:
            is_readable = select.select([descriptor], [], [], max(deadline - time.monotonic(), 0))[0]
            assert is_readable, f"no end of {line}\n{output.decode()}"
            if not (chunk := os.read(descriptor, 1 << 16)):
                break
            output += chunk
            if output.endswith(_QUESTION):
                os.write(descriptor, b"y\n")
    return output
