"""``girginosvm worker``: runs the job that arrives on the socket of its standard input.

It consists of two processes. The job runs in the second. The first only waits for the end of the job or of the
connection, so that it can end all programs of a job that hangs or was killed, and delete its temporary files.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import socket
import stat
import sys
import time
from typing import Final

from girginosvm.core.system.child_process import adopt_orphans, descendants, exit_with_parent
from girginosvm.core.system.scratch import remove_scratch_directories
from girginosvm.daemon.worker import protocol
from girginosvm.daemon.worker.job_process import run_job

_USAGE: Final = """\
Usage: girginosvm worker

Runs one long job of the agent, such as a backup. The agent starts it when it is needed.
"""
_KILL_INTERVAL_S: Final = 0.01


def main(words: list[str]) -> int:
    """Run one job, and return when all its processes have ended."""
    if words in (["--help"], ["-h"]):
        sys.stdout.write(_USAGE)
        return 0
    if words or not stat.S_ISSOCK(os.fstat(0).st_mode):
        sys.stderr.write(_USAGE)
        return 2
    connection = _take_connection()
    adopt_orphans()
    keeper = os.getpid()
    job_has_ended, job_is_running = os.pipe()
    job = os.fork()
    if job == 0:
        status = 1
        try:
            exit_with_parent(keeper)
            status = run_job(connection)
        finally:
            os._exit(status)  # threads of the job must not delay its end
    os.close(job_is_running)
    status = _wait_for_job(job, job_has_ended, connection)
    _end_programs()
    remove_scratch_directories()
    with contextlib.suppress(OSError):
        connection.send(protocol.frame(protocol.Ended(status)), socket.MSG_DONTWAIT)
    return 0


def _take_connection() -> socket.socket:
    """Move the socket away from the standard input, so that no program of the job inherits it."""
    connection = socket.socket(fileno=os.dup(0))
    connection.setblocking(True)
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    os.dup2(2, 1)
    return connection


def _wait_for_job(job: int, job_has_ended: int, connection: socket.socket) -> int:
    """Return the job's exit status. The end of the connection and SIGTERM cancel the job."""
    signalled, wake_up = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
    signal.set_wakeup_fd(wake_up)
    signal.signal(signal.SIGTERM, lambda number, frame: None)
    events = select.poll()
    events.register(job_has_ended, select.POLLIN)
    events.register(signalled, select.POLLIN)
    events.register(connection, select.POLLRDHUP)
    if job_has_ended not in dict(events.poll()):
        os.kill(job, signal.SIGTERM)
        if not select.select([job_has_ended], [], [], protocol.CLEANUP_S)[0]:
            _kill_all()  # not only the job: it may hang in a mount that one of its programs serves
    return os.waitstatus_to_exitcode(os.waitpid(job, 0)[1])


def _kill_all() -> None:
    for process in descendants():
        with contextlib.suppress(ProcessLookupError):
            os.kill(process, signal.SIGKILL)


def _end_programs() -> None:
    """Kill what the job has left, and wait until it is gone."""
    with contextlib.suppress(ChildProcessError):
        while True:
            if os.waitpid(-1, os.WNOHANG)[0] == 0:
                _kill_all()
                time.sleep(_KILL_INTERVAL_S)
