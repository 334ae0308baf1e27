"""Runs the command line as a process, for tests that interrupt it or close its output."""

import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

# A shell starts background jobs with SIGINT ignored, and child processes inherit that. This restores the default.
RESTORE_SIGINT = """
import os, signal, sys
signal.signal(signal.SIGINT, signal.SIG_DFL)
os.execv(sys.executable, [sys.executable, "-m", "girginosvm", *sys.argv[1:]])
"""


def start_cli(agent: Any, *arguments: str, merge_stderr: bool = False) -> subprocess.Popen[bytes]:
    """Start the command line against the fake agent. With ``merge_stderr``, stderr goes to the same pipe as stdout."""
    environment = {**os.environ, "GIRGINOSVM_SOCKET": agent.socket_path}
    # Restore SIGINT here, too, in case the tests were started in the background.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    return subprocess.Popen(
        [sys.executable, "-c", RESTORE_SIGINT, *arguments],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT if merge_stderr else subprocess.PIPE,
        env=environment,
        cwd=Path(__file__).parents[2],
    )
